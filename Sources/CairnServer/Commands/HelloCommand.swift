import CairnQuery
import CairnBSON
import CairnRouter
import CairnSecurity
import CairnWire

/// `hello` and its older names: how a driver learns what it talks to. Every node answers as a router does, so a
/// driver treats all of them alike and losing one loses nothing. Or they answer as a ``ReplicaSet``.
///
/// With `topologyVersion` and `maxAwaitTimeMS` the answer waits until there is something new to say. That is another
/// primary or member of the set, or that the node shuts down: then `hello` fails, and drivers send nothing more.
enum HelloCommand {
    static var all: [Command] {
        [
            .local(
                CommandSpecification(
                    [
                        DeclaredField("hello"), DeclaredField("helloOk", .flag), DeclaredField("client", .object),
                        DeclaredField("compression", .array), DeclaredField("topologyVersion", .object),
                        DeclaredField("maxAwaitTimeMS", .number), DeclaredField("loadBalanced", .flag),
                        DeclaredField("saslSupportedMechs"), DeclaredField("speculativeAuthenticate", .object),
                    ],
                    help: "describes this node", effect: .reads, access: .anyone,
                    traits: [.stable, .openFields, .transactional, .unprofiled])
            ) { try await hello($0, $1, primaryField: "isWritablePrimary") },
            .local(
                CommandSpecification(
                    [DeclaredField("isMaster")],
                    help: "describes this node (the name that drivers open with)", effect: .reads, access: .anyone,
                    traits: [.openFields, .transactional, .unprofiled])
            ) {
                try await hello($0, $1, primaryField: "ismaster")
            },
        ]
    }

    private static func hello(
        _ invocation: Invocation, _ node: isolated NodeLoop, primaryField: String
    ) async throws -> Document {
        let connection = invocation.connection
        if case .document(let client)? = invocation.body["client"], connection.clientMetadata == nil {
            guard client.byteCount <= 512 else {
                throw QueryError(
                    code: .badValue,
                    message: "The client metadata document must be less than or equal to 512 bytes")
            }
            connection.clientMetadata = client.compacted()
        }
        if case .array(let offered)? = invocation.body["compression"] {
            // The protocol has four.
            connection.compressors = offered.prefix(64).compactMap {
                if case .string(let name) = $0 { Compressor(name: name.string) } else { nil }
            }
        }
        let topology = node.shared.topology
        if let awaited = try AwaitedTopology(invocation.body), awaited.known.processID == topology.version.processID {
            let counter = topology.version.counter
            guard awaited.known.counter <= counter else {
                throw QueryError(
                    ErrorCode(51_764),
                    "Received a topology version with counter: \(awaited.known.counter) which is greater than the mongos "
                        + "topology version counter: \(counter)")
            }
            await connection.sleep(milliseconds: awaited.milliseconds, isForTopology: true) {
                topology.version == awaited.known
            }
        }
        guard !topology.isShuttingDown else {
            // A driver that opens this connection for a write takes it to another node only if it finds the label.
            throw QueryError(
                .shutdownInProgress, "The server is in quiesce mode and will shut down",
                details: ["topologyVersion": topology.version.value, "errorLabels": ["RetryableWriteError"]])
        }
        // Before what it is the version of: a client that has an older one asks again at once.
        let version = topology.version
        var reply = DocumentBuilder()
        if let set = ReplicaSet(node.shared) {
            let now = node.clock.wallMilliseconds
            reply.append(elementsOf: set.description(primaryField: primaryField))
            reply.append(
                "lastWrite", ["opTime": set.optime(at: now), "lastWriteDate": .date(milliseconds: now)] as Document)
            // Cairn's own clients send no metadata, and use any node.
            if invocation.body.contains("client") { connection.isToSecondary = !set.isPrimary }
        } else {
            reply.append(primaryField, .bool(true))
            reply.append("msg", "isdbgrid")
        }
        if invocation.body["helloOk"]?.isTruthy == true { reply.append("helloOk", .bool(true)) }
        reply.append("topologyVersion", version.value)
        reply.append("maxBsonObjectSize", .int32(Int32(WireLimits.documentBytesMax)))
        reply.append("maxMessageSizeBytes", .int32(Int32(WireLimits.messageBytesMax)))
        reply.append("maxWriteBatchSize", .int32(Int32(WireLimits.writeBatchCountMax)))
        reply.append("localTime", .date(milliseconds: node.clock.wallMilliseconds))
        reply.append("logicalSessionTimeoutMinutes", .int32(30))
        reply.append("connectionId", .int32(connection.id.shown(among: node.siblings.count)))
        reply.append("maxWireVersion", .int32(WireLimits.wireVersions.upperBound))
        reply.append("minWireVersion", .int32(WireLimits.wireVersions.lowerBound))
        if !connection.compressors.isEmpty {
            reply.append("compression", .array(BSONArray(connection.compressors.map { .string(BSONString($0.name)) })))
        }
        reply.append(elementsOf: await LoginCommands.greet(invocation, node))
        reply.append("ok", .double(1))
        return reply.finish()
    }
}
