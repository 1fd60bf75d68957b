import CairnQuery
import CairnBSON
import CairnReplication
import CairnRouter
import CairnSecurity

/// What Cairn's own tools ask a node about the cluster.
enum ClusterCommands {
    static var all: [Command] {
        [
            .local(
                CommandSpecification(
                    [DeclaredField("cairnLayout")],
                    help: "the nodes and groups of the cluster, for routing clients", effect: .reads, access: .anyUser)
            ) { invocation, node in
                var reply = DocumentBuilder()
                // Also where nobody is held to rights yet, so that the client goes on when they are.
                if invocation.connection.login.account?.rights.allow(onCluster: [.internal]) == false {
                    reply.append("mayRoute", false)
                }
                reply.append("level", .int32(Int32(node.router.level.rawValue)))
                reply.append(elementsOf: node.shared.layout.document)
                reply.append("ok", 1.0)
                return reply.finish()
            },
            .local(
                CommandSpecification(
                    [DeclaredField("cairnStatus")],
                    help: "how this node and its replicas are", effect: .reads, access: .cluster([.serverStatus])),
                status),
        ]
    }

    private static func status(_ invocation: Invocation, _ node: isolated NodeLoop) async -> Document {
        let replicas = ReplicaReports(loops: node.siblings)
        let groups = await replicas.statuses().map { Value.document(document(of: $0)) }
        let shared = node.shared
        var reply: Document = [
            "node": .int64(Int64(shared.configuration.node.rawValue)),
            "version": .string(BSONString(CairnVersion.current)),
            "uptimeMillis": .int64(Int64((node.clock.nanoseconds - shared.startedAtNanoseconds) / 1_000_000)),
            "residentBytes": .int64(Int64(MachineFacts.residentBytes())),
            "connections": .int64(Int64(shared.connectionCount.open)),
        ]
        let held = await replicas.transactions()
        // Those that somebody waits for, and then the oldest.
        func rank(_ one: Document) -> (Int64, Int64) {
            (one["waiting"]?.int64Exactly ?? 0, one["millis"]?.int64Exactly ?? .max)
        }
        reply.append("transactionCount", .int64(Int64(held.count)))
        reply.append(
            "transactions", .array(BSONArray(held.sorted { rank($0) > rank($1) }.prefix(100).map { .document($0) })))
        if !shared.warnings.isEmpty { reply.append("warnings", .array(BSONArray(shared.warnings.map { .text($0) }))) }
        if let backup = BackupStatus(of: shared).flatMap({ try? BSONEncoder().encode($0) }) {
            reply.append("backup", .document(backup))
        }
        if let levels = node.member?.peers.levels {
            reply.append("level", .int32(Int32(levels.level.rawValue)))
            reply.append("newestLevel", .int32(Int32(shared.configuration.newestLevel.rawValue)))
        }
        if let space = await replicas.space() {
            reply.append(
                "space",
                [
                    "state": .string(BSONString("\(space.state)")),
                    "freeBytes": .int64(Int64(clamping: space.freeBytes)),
                    "reserveBytes": .int64(Int64(clamping: space.reserveBytes)),
                ])
        }
        reply.append("groups", .array(BSONArray(groups)))
        reply.append("ok", .double(1))
        return reply
    }

    private static func document(of status: ReplicaStatus) -> Document {
        var builder = DocumentBuilder()
        builder.append("group", .int64(Int64(status.group.rawValue)))
        switch status.role {
        case .leader:
            builder.append("role", "leader")
            builder.append("leader", .null)
        case .follower(let leader):
            builder.append("role", "follower")
            builder.append("leader", leader.map { .int64(Int64($0.rawValue)) } ?? .null)
        }
        builder.append("term", .int64(Int64(status.term.rawValue)))
        builder.append("commitIndex", .int64(Int64(status.commitIndex.rawValue)))
        builder.append("appliedIndex", .int64(Int64(status.appliedIndex.rawValue)))
        builder.append("durableIndex", .int64(Int64(status.durableIndex.rawValue)))
        builder.append("firstLogIndex", .int64(Int64(status.firstLogIndex.rawValue)))
        builder.append("lastLogIndex", .int64(Int64(status.lastLogIndex.rawValue)))
        builder.append("logBytes", .int64(Int64(status.logBytes)))
        builder.append("voters", .array(BSONArray(status.voters.map { .int64(Int64($0.rawValue)) })))
        let peers = status.peers.map { peer -> Value in
            [
                "node": .int64(Int64(peer.node.rawValue)), "match": .int64(Int64(peer.match.rawValue)),
                "active": .bool(peer.isActive),
            ]
        }
        builder.append("peers", .array(BSONArray(peers)))
        builder.append("quiet", .bool(status.isQuiet))
        if let failure = status.failure { builder.append("failure", .string(BSONString("\(failure)"))) }
        return builder.finish()
    }
}
