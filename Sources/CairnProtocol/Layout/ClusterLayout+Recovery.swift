import CairnBase

extension ClusterLayout {
    /// How often the cluster was recovered.
    package var recoveries: Int64 { Int64(version >> 32) }

    /// The layout that the survivors of a loss go on with: they are the only nodes, and all of them hold replicas.
    ///
    /// The number of recoveries is the upper half of ``version``, so that the result is newer than whatever the lost
    /// nodes may have agreed on meanwhile.
    ///
    /// - Returns: nil when there is no survivor, or the layout does not know one of them.
    public func recovered(on survivors: Set<NodeID>) -> ClusterLayout? {
        var next = self
        next.nodes.removeAll { !survivors.contains($0.id) }
        guard !survivors.isEmpty, next.nodes.count == survivors.count else { return nil }
        for position in next.nodes.indices {
            next.nodes[position].state = .active
            next.nodes[position].isAwaited = false
        }
        next.place()
        next.version = UInt64(recoveries + 1) << 32
        return next
    }
}
