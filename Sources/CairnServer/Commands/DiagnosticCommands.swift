import CairnQuery
import CairnBSON
import CairnDatabase
import CairnProtocol
import CairnRouter
import CairnSecurity
import CairnStorage
import CairnWire
import SystemPackage

/// What drivers, shells and monitors ask about a server.
enum DiagnosticCommands {
    /// The MongoDB release whose behaviour is followed; it goes with the announced wire version.
    static let compatibleVersion: (major: Int32, minor: Int32, patch: Int32) = (8, 0, 0)
    static var compatibleVersionText: String {
        "\(compatibleVersion.major).\(compatibleVersion.minor).\(compatibleVersion.patch)"
    }

    static var all: [Command] {
        [
            .local(
                CommandSpecification(
                    [DeclaredField("ping")],
                    help: "answers", effect: .reads, access: .anyone, traits: [.stable, .openFields])
            ) { _, _ in ["ok": .double(1)] },
            .local(
                CommandSpecification(
                    [DeclaredField("buildInfo")],
                    help: "describes this build", effect: .reads, access: .anyone,
                    traits: [.openFields, .transactional])
            ) { invocation, node in
                // Older drivers ask before they log in. They hear what `hello` implies, and nothing about the build.
                guard node.dispatcher.access.lacksLogin(invocation.connection) else { return buildInfo }
                return Document(["version", "versionArray", "ok"].map { ($0, buildInfo[$0] ?? .null) })
            },
            .local(
                CommandSpecification(
                    [DeclaredField("getCmdLineOpts")],
                    help: "how the node was started", effect: .reads, access: .cluster([.getCmdLineOpts]))
            ) { _, node in
                let configuration = node.shared.configuration
                let client = configuration.address.client
                return [
                    "argv": .array(BSONArray(node.shared.arguments.map { .string(BSONString($0)) })),
                    "parsed": [
                        "net": ["bindIp": .string(BSONString(client.host)), "port": .int32(Int32(client.port))],
                        "storage": ["dbPath": .string(BSONString(configuration.dataDirectory))],
                        "setParameter": ["enableTestCommands": .bool(configuration.testCommandsEnabled)],
                    ],
                    "ok": .double(1),
                ]
            },
            .local(
                CommandSpecification(
                    [DeclaredField("whatsmyuri")],
                    help: "the client's address as the node sees it", effect: .reads, access: .anyUser)
            ) { invocation, _ in
                ["you": .string(BSONString(invocation.connection.remote)), "ok": .double(1)]
            },
            .local(
                CommandSpecification(
                    [DeclaredField("hostInfo")],
                    help: "the machine under the node", effect: .reads, access: .cluster([.hostInfo])), hostInfo),
            .local(
                CommandSpecification(
                    [DeclaredField("serverStatus")],
                    help: "counters of the node", effect: .reads, access: .cluster([.serverStatus]),
                    traits: [.openFields]), serverStatus),
            .local(
                CommandSpecification(
                    [DeclaredField("listCommands")],
                    help: "lists the commands", effect: .reads, access: .anyUser), listCommands),
            .local(
                CommandSpecification(
                    [
                        DeclaredField("getLastError"), DeclaredField("w"), DeclaredField("j", .flag),
                        DeclaredField("fsync", .flag), DeclaredField("wtimeout", .number),
                    ],
                    help: "the outcome of the last write on this connection", effect: .reads, access: .anyUser)
            ) { invocation, node in
                [
                    "n": .int32(invocation.connection.lastWriteCount), "err": .null, "ok": .double(1),
                    "connectionId": .int32(invocation.connection.id.shown(among: node.siblings.count)),
                ]
            },
            .local(
                CommandSpecification(
                    [DeclaredField("fsync"), DeclaredField("lock", .flag), DeclaredField("async", .flag)],
                    help: "begins to write to tables what this node holds in memory", effect: .administers,
                    access: .cluster([.fsync]))
            ) { invocation, node in
                guard invocation.body["lock"]?.isTruthy != true else {
                    throw QueryError(.commandNotSupported, "fsync with lock: writes cannot be held up")
                }
                await node.siblings.onEach { $0.replicas.flushMemtables() }
                return ["numFiles": .int32(Int32(node.siblings.count)), "ok": .double(1)]
            },
            .refused(
                "mapReduce", "use aggregate, with $project for map, $group for reduce, and $merge or $out for out",
                .collection([.find])),
            .local(
                CommandSpecification(
                    [
                        DeclaredField("compact", .string), DeclaredField("force", .flag),
                        DeclaredField("freeSpaceTargetMB", .number),
                    ],
                    help: "merges the tables in which this node has a collection", effect: .administers,
                    access: .collection([.compact])), compact),
        ]
    }

    private static var buildInfo: Document {
        [
            "version": .string(BSONString(compatibleVersionText)),
            "versionArray": [
                .int32(compatibleVersion.major), .int32(compatibleVersion.minor), .int32(compatibleVersion.patch),
                .int32(0),
            ],
            "modules": ["cairn"], "cairnVersion": .string(BSONString(CairnVersion.current)),
            "gitVersion": "", "javascriptEngine": "none", "bits": .int32(64),
            "debug": .bool(_isDebugAssertConfiguration()),
            "maxBsonObjectSize": .int32(Int32(WireLimits.documentBytesMax)),
            "storageEngines": ["cairn"], "ok": .double(1),
        ]
    }

    /// As in MongoDB the business of one node. It answers when it is done, and clients are served meanwhile.
    private static func compact(_ invocation: Invocation, _ node: isolated NodeLoop) async throws -> Document {
        let name = invocation.body["compact"]?.stringValue ?? ""
        let database = invocation.database
        let work = await node.siblings.collect { $0.replicas.engines(of: name, in: database) }
        guard !work.isEmpty else {
            throw QueryError(
                .namespaceNotFound, "collection '\(invocation.database).\(name)' does not exist on this node")
        }
        func tableBytes() -> Int64 {
            work.reduce(0) { $0 + $1.engine.statistics.levels.reduce(0) { $0 + Int64(clamping: $1.bytes) } }
        }
        let before = tableBytes()
        try await node.shared.workers.run(.unbounded(.reads)) {
            for (engine, collection) in work { try engine.compact(collection) }
        }
        return ["bytesFreed": .int64(before - tableBytes()), "ok": .double(1)]
    }

    private static func hostInfo(_ invocation: Invocation, _ node: isolated NodeLoop) -> Document {
        let machine = MachineFacts.current
        return [
            "system": [
                "currentTime": .date(milliseconds: LoopClock.systemMilliseconds),
                "hostname": .string(BSONString(machine.hostName)), "cpuAddrSize": .int32(64),
                "memSizeMB": .int64(Int64(machine.memoryBytes >> 20)), "numCores": .int32(Int32(machine.cores)),
                "cpuArch": .string(BSONString(machine.architecture)), "numaEnabled": .bool(false),
            ],
            "os": [
                "type": "Linux", "name": .string(BSONString(machine.system)),
                "version": .string(BSONString(machine.release)),
            ],
            "extra": [:], "ok": .double(1),
        ]
    }

    private static func serverStatus(_ invocation: Invocation, _ node: isolated NodeLoop) async -> Document {
        let configuration = node.shared.configuration
        let memory = MachineFacts.processMemory()
        let connections = node.shared.connectionCount
        let available = configuration.connectionsMax - connections.placesTaken
        let uptime = node.clock.nanoseconds - node.shared.startedAtNanoseconds
        var status: Document = [
            "host": .string(BSONString(configuration.address.client.description)),
            "version": .string(BSONString(compatibleVersionText)), "process": "cairn",
            "pid": .int64(Int64(MachineFacts.processID)), "uptime": .double(Double(uptime / 1_000_000_000)),
            "uptimeMillis": .int64(Int64(uptime / 1_000_000)),
            "uptimeEstimate": .int64(Int64(uptime / 1_000_000_000)),
            "localTime": .date(milliseconds: LoopClock.systemMilliseconds),
            "connections": [
                "current": .int32(Int32(connections.open)),
                "available": .int32(Int32(max(available, 0))),
                "draining": .int32(Int32(connections.draining)),
                "totalCreated": .int64(Int64(connections.everOpened)),
                // Bytes of answers that clients have not taken.
                "unsentBytes": .int64(Int64(node.shared.replyBytes.load(ordering: .relaxed))),
                "requestBytes": .int64(Int64(node.shared.requestAdmission.withLock { $0.heldBytes })),
                "waitingForRoom": .int32(Int32(node.shared.requestAdmission.withLock { $0.waitingCount })),
            ],
            "opcounters": .document(node.shared.counters.document),
            "mem": [
                "bits": .int32(64), "resident": .int64(Int64(memory.resident >> 20)),
                "virtual": .int64(Int64(memory.virtual >> 20)), "supported": .bool(true),
            ],
            "extra_info": .document(MachineFacts.usage()),
        ]
        let running = await node.siblings.collect {
            $0.connections.all.compactMap { $0.current?.request.command?.isWrite }
        }
        let writers = running.count { $0 }
        status.append(
            "globalLock",
            [
                "totalTime": .int64(Int64(uptime / 1_000)),
                // No operation takes a lock on the whole node.
                "currentQueue": ["total": 0, "readers": 0, "writers": 0],
                "activeClients": [
                    "total": Value(running.count), "readers": Value(running.count - writers), "writers": Value(writers),
                ],
            ])
        if let set = ReplicaSet(node.shared) {
            status.append("repl", .document(set.description(primaryField: "isWritablePrimary")))
        }
        for section in await Traffic.sections(of: node.siblings) { status.append(section.name.string, section.value) }
        return status.appending("ok", 1.0)
    }

    private static func listCommands(_ invocation: Invocation, _ node: isolated NodeLoop) -> Document {
        var commands = DocumentBuilder()
        for command in node.shared.commands.commands.sorted(by: { $0.name < $1.name }) {
            commands.append(command.name, ["help": .string(BSONString(command.help))])
        }
        return ["commands": .document(commands.finish()), "ok": .double(1)]
    }
}

/// The release of Cairn itself.
public enum CairnVersion {
    public static let current = "0.1.0"
}
