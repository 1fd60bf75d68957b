import CairnBSON
import CairnBase
import CairnDefects
import CairnNetwork
import CairnProtocol
import CairnRaft
import CairnReplication
import Logging

/// One node's address book entry: where clients, peers and browsers reach it.
public struct NodeAddress: Hashable, Sendable {
    public var id: NodeID
    public var client: SocketEndpoint
    public var peer: SocketEndpoint
    public var http: SocketEndpoint

    public init(id: NodeID, client: SocketEndpoint, peer: SocketEndpoint, http: SocketEndpoint) {
        self.id = id
        self.client = client
        self.peer = peer
        self.http = http
    }

    /// Reads `1 client=HOST:PORT peer=HOST:PORT http=HOST:PORT`, the form of a line under `cluster.nodes`.
    public init(parsing line: String) throws(ConfigurationError) {
        let words = line.split(whereSeparator: \.isWhitespace)
        guard let first = words.first, let id = UInt64(first), id > 0 else {
            throw ConfigurationError(
                key: "cluster.nodes", problem: "'\(line)' does not start with a node number",
                fix: "write '1 client=HOST:PORT peer=HOST:PORT http=HOST:PORT'")
        }
        var endpoints: [Substring: SocketEndpoint] = [:]
        for word in words.dropFirst() {
            let parts = word.split(separator: "=", maxSplits: 1)
            guard parts.count == 2, ["client", "peer", "http"].contains(parts[0]),
                let endpoint = SocketEndpoint(parsing: String(parts[1]))
            else {
                throw ConfigurationError(
                    key: "cluster.nodes", problem: "'\(word)' in '\(line)' is not an address",
                    fix: "write client=HOST:PORT, peer=HOST:PORT or http=HOST:PORT")
            }
            endpoints[parts[0]] = endpoint
        }
        guard let client = endpoints["client"], let peer = endpoints["peer"], let http = endpoints["http"] else {
            throw ConfigurationError(
                key: "cluster.nodes", problem: "'\(line)' lacks one of client=, peer= and http=",
                fix: "name all three addresses of node \(id)")
        }
        self.init(id: NodeID(rawValue: id), client: client, peer: peer, http: http)
    }
}

/// A host and a TCP port.
public struct SocketEndpoint: Hashable, Sendable, CustomStringConvertible {
    public var host: String
    public var port: Int

    public init(host: String, port: Int) {
        self.host = host
        self.port = port
    }

    /// Reads `HOST:PORT` or `[IPV6]:PORT`; nil when there is no port or it is not in 1...65535.
    public init?(parsing text: String) {
        guard let parsed = HostPort(parsing: text) else { return nil }
        self.init(host: parsed.host, port: parsed.port)
    }

    public var description: String { HostPort(host: host, port: port).description }
}

/// Everything that a node is told before it starts.
///
/// The keys of the file, the environment and the flags are documented in `cluster-configs/local-3/cluster.yaml`.
public struct NodeConfiguration: Sendable {
    /// This node's number in the cluster (1 or more).
    public var node = NodeID(rawValue: 1)
    /// The folder that holds all of this node's data.
    public var dataDirectory: String
    /// Where the node listens for clients, each `HOST` or `HOST:PORT`; none for its client address.
    public var listenAddresses: [String] = []
    /// Event loops, each a thread that owns some of the groups (1 to 64).
    public var eventLoops = 1
    /// The newest level that the node says it knows. Below this build's, it keeps the cluster where older builds can
    /// still come back.
    public var level = 7
    var newestLevel: Level { Level(rawValue: UInt16(clamping: level)) }
    /// A name that all nodes of a cluster share; peers of another name are refused.
    public var clusterName = "cairn"
    /// The replica set as whose member the node answers drivers; nil to answer as a router.
    public var replicaSet: String?
    /// Every node of the cluster, this one included.
    public var nodes: [NodeAddress]
    /// The nodes with which the cluster began, where that is known better than from ``nodes``.
    var founders: [NodeID]?
    /// Seconds of a node's silence after which its replicas are made anew on other nodes; 0 leaves that to operators.
    public var rebuildAfterSeconds = 600
    /// Bytes of tables at which a collection, whole in one group until then, is spread over all groups (1 MiB or more); 0 spreads every
    /// new one from the start.
    public var spreadAtBytes = 512 << 20
    /// Raft groups that hold data, besides the meta group (1 to 1,000). Fixed once the cluster has data.
    public var dataGroups = 6
    /// Replicas of each group (1, 3, 5 or 7; no more than there are nodes).
    public var replicas = 3
    /// Milliseconds between a leader's heartbeats (10 to 1,000).
    public var heartbeatMilliseconds = 100
    /// The longest time without a heartbeat before a follower campaigns, in milliseconds (5 heartbeats or more).
    public var electionTimeoutMilliseconds = 1_000
    /// Milliseconds without a request after which a group falls silent (100 to 3,600,000); 0 keeps all groups
    /// awake.
    public var quietAfterMilliseconds = 5_000
    /// Bytes of a memtable before it is flushed (64 KiB to 1 GiB).
    public var memtableBytesMax = 32 << 20
    /// Whether each tablet keeps a write-ahead log of its own beside the Raft log. It saves replaying the Raft log after a
    /// SIGKILL, and costs a second write of everything.
    public var tabletsHaveWAL = false
    /// Bytes of the block cache that all groups of the node share; nil for a size that goes by the machine's memory.
    public var cacheBytesMax: Int?
    /// Threads that fetch single documents which are not in the cache (1 to 256). As many again, and two for each core,
    /// run short queries and other bounded work.
    public var readerThreads = 4
    /// Bytes that the block cache and the memtables of all groups may take together; 0 is room for the cache and 256 MiB, or
    /// for the cache and four memtables if that is more.
    public var memoryBytesMax = 0
    /// Bytes a second that compactions of all groups may write together (1 MiB or more); 0 does not hold them back.
    public var compactionBytesPerSecond = 0
    /// Seconds between two passes over the indexes that delete documents (1 to 86,400), as MongoDB's `ttlMonitorSleepSecs`.
    public var expirySleepSeconds = 60
    /// For how long snapshot reads can go back (75 seconds to 7 days). It has to outlast a transaction.
    public var historySeconds = 75
    /// Whether changes are recorded for streams though nobody watches.
    public var changeRecording = RecordingMode.watched
    /// For how long a change stream can be resumed (10 seconds to a year).
    public var changesKeptSeconds = 86_400
    /// Bytes of each group's log of changes above which its oldest go earlier (1 MiB or more).
    public var changeLogBytesMax = 1 << 30
    /// Bytes of the data folder's disk that stay free: below, the node takes no writes but deletes (1 MiB to 1 TiB).
    public var spaceReserveBytes = 256 << 20
    /// Log bytes that a group may keep beyond what its tablet has made durable, before lagging peers get a snapshot.
    public var logBytesMax = 64 << 20
    /// Entries that a group may keep for lagging peers.
    public var logEntriesMax = 100_000
    public var users = UserMode.off
    /// Rounds of PBKDF2 for the passwords that are set at this node (15,000, as in MongoDB, to 1,000,000).
    public var passwordIterations = 15_000
    /// For clients and for the node's page.
    public var tls = TLSMode.off
    /// Between nodes; nil for the same as ``tls``, or for `require` where there is a shared key and no ``tls``.
    public var peerTLS: TLSMode?
    public var tlsFiles = TLSFiles()
    /// Whether the node may listen beyond loopback though it does not require users and TLS.
    public var isOpen = false
    public var audit = AuditConfiguration()
    /// Whether the log and profiles go without the values of documents and filters. With nil the log does, and
    /// profiles, which somebody has to turn on, do not.
    public var redactsLog: Bool?
    /// Connections that clients may hold at once.
    public var connectionsMax = 10_000
    /// Bytes of long messages that clients may have in the node at once.
    public var requestBytesMax = 256 << 20
    /// Whether clients may make commands fail on purpose.
    public var testCommandsEnabled = false
    /// With it, programs of this machine may cut the node off from its peers; see `CAIRN_PARTITION_SECRET_FILE`.
    var partitionSecret: PartitionSecret?
    /// Deliberate bugs, for tests of the tests; see `CAIRN_DEFECT`.
    package var defects = Defects()
    /// Where the cluster backs itself up: a folder or `s3://BUCKET/PREFIX`; nil for nowhere.
    public var backupDestination: String?
    public var backupEverySeconds = 86_400
    /// How far back any moment can be restored.
    public var backupKeepSeconds = 604_800
    /// Where the master key comes from; nil leaves data in the clear.
    public var encryption: EncryptionSource?
    /// The master key before that one. A folder that still has it gets the new one when it is opened.
    public var previousEncryption: EncryptionSource?
    /// The least severe level that is logged.
    public var logLevel = "info"
    /// A turn of an event loop that takes longer is logged (10 to 60,000).
    public var longTurnMilliseconds = 100

    /// A node of its own: one replica of each group, on the default ports.
    public init(standaloneIn dataDirectory: String, port: Int = 27017) {
        self.dataDirectory = dataDirectory
        replicas = 1
        nodes = [
            NodeAddress(
                id: node, client: SocketEndpoint(host: "127.0.0.1", port: port),
                peer: SocketEndpoint(host: "127.0.0.1", port: port + 100),
                http: SocketEndpoint(host: "127.0.0.1", port: port + 1000))
        ]
    }

    /// This node's own addresses.
    public var address: NodeAddress {
        guard let own = nodes.first(where: { $0.id == node }) else {
            preconditionFailure("node \(node) is not in the cluster; validated() was not called")
        }
        return own
    }

    var clientEndpoints: [SocketEndpoint] {
        listenAddresses.isEmpty ? [address.client] : listenAddresses.compactMap(clientEndpoint)
    }

    /// The names and addresses under which the node listens.
    var hosts: [String] { ([address.client, address.peer, address.http] + clientEndpoints).map(\.host) }

    private func clientEndpoint(_ text: String) -> SocketEndpoint? {
        if text.count(where: { $0 == ":" }) > 1, !text.hasPrefix("[") { return clientEndpoint("[\(text)]") }
        return SocketEndpoint(
            parsing: text.contains(":") && !text.hasSuffix("]") ? text : "\(text):\(address.client.port)")
    }

    /// Returns the configuration when every value is in its range.
    public func validated() throws(ConfigurationError) -> NodeConfiguration {
        func check(_ holds: Bool, _ key: String, _ problem: String, _ fix: String) throws(ConfigurationError) {
            if !holds { throw ConfigurationError(key: key, problem: problem, fix: fix) }
        }
        try check(!dataDirectory.isEmpty, "node.data", "no data folder is named", "name one, or pass --data DIR")
        try validateBackups()
        try check(
            (10...60_000).contains(longTurnMilliseconds), "log.long-turn-ms",
            "\(longTurnMilliseconds) is not in 10...60000", "leave it out")
        let levels = Int(Level.known.lowerBound.rawValue)...Int(Level.known.upperBound.rawValue)
        try check(levels.contains(level), "node.level", "\(level) is not in \(levels)", "leave it out")
        try check((1...64).contains(eventLoops), "node.event-loops", "\(eventLoops) is not in 1...64", "leave it out")
        try check(
            !clusterName.isEmpty && clusterName.utf8.count <= 64, "cluster.name", "the name is empty or over 64 bytes",
            "choose a short name")
        try check(
            replicaSet.map { (1...64).contains($0.utf8.count) && !$0.contains("/") } ?? true, "cluster.replica-set",
            "the name is empty, over 64 bytes or has a slash", "take that of replicaSet= in your connection strings")
        try check(
            Set(nodes.map(\.id)).count == nodes.count, "cluster.nodes", "a node number occurs twice",
            "give every node a number of its own")
        try check(
            nodes.contains { $0.id == node }, "node.id", "node \(node.rawValue) is not under cluster.nodes",
            "add its line there, or pass --node with one of \(nodes.map { String($0.id.rawValue) }.joined(separator: ", "))"
        )
        try check(
            rebuildAfterSeconds == 0 || (5...10_000_000).contains(rebuildAfterSeconds), "cluster.rebuild-after-seconds",
            "\(rebuildAfterSeconds) is neither 0 nor 5 or more", "leave it out")
        try check(
            spreadAtBytes == 0 || spreadAtBytes >= 1 << 20, "cluster.spread-at-bytes",
            "\(spreadAtBytes) is neither 0 nor 1048576 or more", "leave it out")
        try check((1...1000).contains(dataGroups), "cluster.groups", "\(dataGroups) is not in 1...1000", "try 6")
        try check(
            [1, 3, 5, 7].contains(replicas), "cluster.replicas", "\(replicas) is not 1, 3, 5 or 7",
            "an odd number tolerates as many lost nodes as the next even one")
        try check(
            replicas <= nodes.count || founders != nil, "cluster.replicas",
            "\(replicas) replicas do not fit on \(nodes.count) nodes",
            "lower it, or add nodes")
        try check(
            (10...1000).contains(heartbeatMilliseconds), "raft.heartbeat-ms",
            "\(heartbeatMilliseconds) is not in 10...1000", "leave it out")
        try check(
            electionTimeoutMilliseconds >= 5 * heartbeatMilliseconds && electionTimeoutMilliseconds <= 60_000,
            "raft.election-timeout-ms", "\(electionTimeoutMilliseconds) is not in \(5 * heartbeatMilliseconds)...60000",
            "at least five heartbeats should fit")
        try check(
            quietAfterMilliseconds == 0 || (100...3_600_000).contains(quietAfterMilliseconds), "raft.quiet-after-ms",
            "\(quietAfterMilliseconds) is neither 0 nor in 100...3600000", "leave it out")
        try check(
            (65_536...(1 << 30)).contains(memtableBytesMax), "storage.memtable-bytes",
            "\(memtableBytesMax) is not in 65536...1073741824", "leave it out")
        try check(
            (0...(1 << 40)).contains(cacheBytesMax ?? 0), "storage.cache-bytes",
            "\(cacheBytesMax ?? 0) is out of range", "leave it out")
        // A cache whose size is not told takes half at most.
        let memoryBytesMin = max(1 << 20, cacheBytesMax.map { $0 + 2 * memtableBytesMax } ?? 4 * memtableBytesMax)
        try check(
            memoryBytesMax == 0 || (memoryBytesMin...(1 << 42)).contains(memoryBytesMax), "storage.memory-bytes",
            "\(memoryBytesMax) is not in \(memoryBytesMin)...4398046511104: cache and two memtables have to fit",
            "leave it out")
        try check(
            (65_536...(1 << 34)).contains(logBytesMax), "raft.log-bytes",
            "\(logBytesMax) is not in 65536...17179869184",
            "leave it out")
        try check(
            ((1 << 20)...(1 << 40)).contains(spaceReserveBytes), "storage.reserve-bytes",
            "\(spaceReserveBytes) is not in 1048576...1099511627776", "leave it out")
        try check(
            (16...10_000_000).contains(logEntriesMax), "raft.log-entries", "\(logEntriesMax) is out of range",
            "leave it out")
        try check(
            (15_000...1_000_000).contains(passwordIterations), "security.iterations",
            "\(passwordIterations) is not in 15000...1000000", "leave it out")
        try check(
            (1...1_000_000).contains(connectionsMax), "node.connections", "\(connectionsMax) is out of range",
            "leave it out")
        try check(
            (1 << 20...1 << 40).contains(requestBytesMax), "node.request-bytes", "\(requestBytesMax) is out of range",
            "leave it out")
        try check(
            (1...256).contains(readerThreads), "storage.reader-threads", "\(readerThreads) is not in 1...256",
            "leave it out")
        try check(
            compactionBytesPerSecond == 0 || compactionBytesPerSecond >= 1 << 20, "storage.compaction-bytes-per-second",
            "\(compactionBytesPerSecond) is neither 0 nor 1048576 or more", "try 52428800")
        try check(
            (1...86_400).contains(expirySleepSeconds), "storage.ttl-sleep-seconds",
            "\(expirySleepSeconds) is not in 1...86400", "leave it out")
        try check(
            (75...604_800).contains(historySeconds), "storage.history-seconds",
            "\(historySeconds) is not in 75...604800", "leave it out")
        try check(
            (10...31_536_000).contains(changesKeptSeconds), "change-streams.keep-seconds",
            "\(changesKeptSeconds) is not in 10...31536000", "leave it out")
        try check(
            changeLogBytesMax >= 1 << 20, "change-streams.keep-bytes", "\(changeLogBytesMax) is below 1048576",
            "leave it out")
        for text in listenAddresses {
            try check(clientEndpoint(text) != nil, "node.listen", "'\(text)' is no address", "write HOST or HOST:PORT")
        }
        try refuseUnusedTLSFiles()
        try audit.validate()
        try check(
            Logger.Level(rawValue: logLevel) != nil, "log.level", "'\(logLevel)' is no level",
            "write one of \(Logger.Level.allCases.map(\.rawValue).joined(separator: ", "))")
        return self
    }

    /// ``memoryBytesMax``, or what it stands for beside a cache of that size.
    func memoryBytes(cache: CacheSize) -> Int { memoryBytesMax > 0 ? memoryBytesMax : cache.bytes + memtablesBytes }

    /// What the memtables of all groups take together where nothing is said about it.
    var memtablesBytes: Int { max(256 << 20, 4 * memtableBytesMax) }
}

/// A setting that cannot be used: which, why, and what to write instead.
public struct ConfigurationError: Error, Hashable, Sendable, CustomStringConvertible {
    public var file: String?
    public var key: String
    public var problem: String
    public var fix: String

    public init(file: String? = nil, key: String, problem: String, fix: String) {
        self.file = file
        self.key = key
        self.problem = problem
        self.fix = fix
    }

    static func removed(_ node: NodeID) -> ConfigurationError {
        ConfigurationError(
            key: "node.data", problem: "node \(node.rawValue) was removed from the cluster",
            fix: "to use its machine again, run 'cairn node add' with an empty folder")
    }

    public var description: String {
        "\(file.map { "\($0): " } ?? "")\(key): \(problem); \(fix)"
    }
}
