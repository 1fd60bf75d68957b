import CairnBSON
import CairnQuery
import CairnRouter
import CairnSecurity

/// What shells, monitors and start-up scripts ask a router of MongoDB about its cluster.
enum ShardedClusterCommands {
    static var all: [Command] {
        [
            .local(
                CommandSpecification(
                    [DeclaredField("isdbgrid")], help: "says that the node routes, unless it is in a replica set",
                    effect: .reads, access: .anyUser, traits: [.openFields])
            ) { _, node in
                // Tools take this error for the sign of a replica set.
                guard node.shared.topology.setName == nil else {
                    throw QueryError(.commandNotFound, "no such command: 'isdbgrid'")
                }
                return ["isdbgrid": 1, "hostname": .text(MachineFacts.current.hostName), "ok": 1.0]
            },
            reading([DeclaredField("listShards")], "the data groups and their nodes", .listShards) { _, node in
                ["shards": .array(BSONArray(node.shared.layout.shardDocuments.map(Value.document)))]
            },
            reading([DeclaredField("balancerStatus")], "says that nothing moves chunks", .listShards) { _, _ in
                ["mode": "off", "inBalancerRound": false, "numBalancerRounds": .int64(0)]
            },
            reading(
                [DeclaredField("getDefaultRWConcern"), DeclaredField("inMemory", .bool)],
                "the concerns that every read and write meets", .getDefaultRWConcern
            ) { invocation, _ in
                invocation.body["inMemory"] == true ? concerns.appending("inMemory", true) : concerns
            },
            reading([DeclaredField("getClusterParameter", isRequired: true)], "reads settings", .getClusterParameter) {
                try clusterParameters(named: $0.argument ?? .null, $1.shared.configuration)
            },
            .local(
                CommandSpecification(
                    [
                        DeclaredField("setDefaultRWConcern"),
                        DeclaredField("defaultReadConcern", DeclaredField.readConcern),
                        DeclaredField("defaultWriteConcern", DeclaredField.writeConcern),
                    ], help: "succeeds if every read and write meets these concerns anyway", effect: .administers,
                    access: .cluster([.setDefaultRWConcern]), traits: [.adminOnly]), setDefaultConcerns),
            .local(
                CommandSpecification(
                    [
                        DeclaredField("setFeatureCompatibilityVersion", .word(["8.0"]), isRequired: true),
                        DeclaredField("confirm", .bool),
                    ],
                    help: "succeeds for 8.0, which the cluster always has", effect: .administers,
                    access: .cluster([.setFeatureCompatibilityVersion]), traits: [.adminOnly])
            ) { _, _ in ["ok": 1.0] },
            .refused(
                "setClusterParameter", "settings are in the nodes' configuration", .cluster([.setClusterParameter])),
            .refused("connPoolStats", "nodes keep no pools; cairnStatus has their peers", .cluster([.connPoolStats])),
            .refused("filemd5", "turn MD5 off in the driver's GridFS, as today's drivers have it", .anyUser),
        ]
    }

    private static func reading(
        _ fields: [DeclaredField], _ help: String, _ action: Action,
        _ answer: @escaping @Sendable (Invocation, isolated NodeLoop) throws -> Document
    ) -> Command {
        .local(
            CommandSpecification(fields, help: help, effect: .reads, access: .cluster([action]), traits: [.adminOnly])
        ) {
            try answer($0, $1).appending("ok", 1.0)
        }
    }

    private static let concerns: Document = [
        "defaultReadConcern": ["level": "majority"], "defaultWriteConcern": ["w": "majority", "wtimeout": 0],
        "defaultWriteConcernSource": "implicit", "defaultReadConcernSource": "implicit",
    ]

    private static func setDefaultConcerns(_ invocation: Invocation, _ node: isolated NodeLoop) throws -> Document {
        let read = invocation.body["defaultReadConcern"]?.asDocument
        let write = invocation.body["defaultWriteConcern"]?.asDocument
        guard read != nil || write != nil else {
            throw QueryError(.badValue, "\(invocation.name) takes defaultReadConcern, defaultWriteConcern or both")
        }
        let majority = node.shared.layout.replicas / 2 + 1
        guard read?["level"] != "snapshot", try write.map(WriteConcern.init)?.shortfall(replicas: majority) == nil
        else {
            throw QueryError(
                .badValue, "the defaults cannot be raised: reads are linearizable, and writes wait for a majority")
        }
        return concerns.appending("ok", 1.0)
    }

    private static func clusterParameters(named names: Value, _ configuration: NodeConfiguration) throws -> Document {
        let all: [Document] = [
            [
                "_id": "changeStreamOptions",
                "preAndPostImages": ["expireAfterSeconds": .int64(Int64(configuration.changesKeptSeconds))],
            ],
            ["_id": "defaultMaxTimeMS", "readOperations": .int64(0)],
        ]
        let wanted = names.asArray ?? [names]
        try DeclaredField.Kind.list(.string).check(.array(wanted), as: "getClusterParameter")
        let found =
            names == "*"
            ? all
            : try wanted.prefix(100).map { name in
                guard let parameter = all.first(where: { $0["_id"] == name }) else {
                    throw QueryError(.noSuchKey, "Unknown server parameter: \(brief: name)")
                }
                return parameter
            }
        return ["clusterParameters": .array(BSONArray(found.map(Value.document)))]
    }
}
