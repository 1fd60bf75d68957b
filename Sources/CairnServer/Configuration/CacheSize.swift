/// How large the block cache gets, and why.
///
/// Tables are read past the system's page cache, so what the block cache has no room for is read from the disk each
/// time. Where the configuration says nothing, it takes half of what memory leaves once memtables and queries have had
/// theirs; the other half is for the log, connections, what lies unused between pieces of memory, and other programs.
/// Nodes whose clients reach them at the same host stand on one machine and get equal shares of it.
struct CacheSize: Hashable, Sendable {
    let bytes: Int
    /// For the log.
    let reason: String

    /// What a node had before the machine was asked, and has where there is little more.
    private static let usualBytes = 256 << 20

    init(_ configuration: NodeConfiguration, in memory: @autoclosure () -> UsableMemory = UsableMemory.read()) {
        if let bytes = configuration.cacheBytesMax {
            self.bytes = bytes
            reason = "storage.cache-bytes says so"
            return
        }
        let memory = memory()
        let sharers = configuration.nodesOnThisMachine
        let share = memory.bytes / sharers
        let reserved = configuration.memtablesBytes + configuration.queryBytes(in: memory)
        var bytes = max(min(Self.usualBytes, share / 4), (share - reserved) / 2)
        var reason = "\(memory.source) has \(memory.bytes >> 20) MiB"
        if sharers > 1 { reason += " for \(sharers) nodes" }
        if configuration.memoryBytesMax > 0, configuration.memoryBytesMax / 2 < bytes {
            bytes = configuration.memoryBytesMax / 2
            reason = "half of storage.memory-bytes"
        }
        self.bytes = bytes
        self.reason = reason
    }
}

extension NodeConfiguration {
    /// What the queries of the node may hold together: a quarter of its memory, up to 1 GiB. The least leaves room for
    /// work on one of the largest documents.
    func queryBytes(in memory: UsableMemory) -> Int {
        min(1 << 30, max(64 << 20, memory.bytes / nodesOnThisMachine / 4))
    }

    /// How many nodes of the cluster share this node's machine, itself included.
    var nodesOnThisMachine: Int {
        func machine(_ node: NodeAddress) -> String {
            let host = node.client.host
            return host == "localhost" || host == "::1" || host.hasPrefix("127.") ? "localhost" : host
        }
        let own = machine(address)
        return nodes.count { machine($0) == own }
    }
}
