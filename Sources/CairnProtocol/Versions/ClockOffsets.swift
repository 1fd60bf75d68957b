import CairnBase

/// How far the wall clocks of a node's peers are from its own, and what time the majority has.
///
/// A reading is tied to the node's monotonic clock, so a step of its own wall clock shows at once.
package struct ClockOffsets: Sendable {
    /// Wall clocks that are no further apart agree. Twice this and a new leader's head start stay well within what
    /// routers believe of a version.
    package static let toleranceMilliseconds: Int64 = 5_000
    /// An answer that took longer says too little about when the peer read its clock.
    private static let roundTripMillisecondsMax: Int64 = 2_000
    private static let readingMillisecondsMax: Int64 = 5_000

    /// For each peer its wall clock minus this node's monotonic one, and when that was measured.
    private var readings: [NodeID: (base: Int64, at: Int64)] = [:]

    package init() {}

    /// Takes in a peer's wall clock, which it has read between two moments of this node's monotonic clock.
    package mutating func note(_ wall: Int64, of peer: NodeID, askedAt: Int64, answeredAt: Int64) {
        guard (0..<1 << 48).contains(wall), askedAt <= answeredAt,
            answeredAt - askedAt <= Self.roundTripMillisecondsMax
        else { return }
        readings[peer] = (wall - (askedAt + answeredAt) / 2, answeredAt)
    }

    /// By how many milliseconds each peer that has answered lately is ahead of this node.
    package func offsets(wall: Int64, monotonic: Int64) -> [NodeID: Int64] {
        readings.compactMapValues { monotonic - $0.at > Self.readingMillisecondsMax ? nil : $0.base + monotonic - wall }
    }

    /// By how many milliseconds the majority's time is ahead of this node's: 0 when the two agree, and nil when no
    /// majority is known to agree on any time.
    ///
    /// - Parameter nodeCount: of the cluster, with this node.
    package func majorityOffset(nodeCount: Int, wall: Int64, monotonic: Int64) -> Int64? {
        let all = ([0] + offsets(wall: wall, monotonic: monotonic).values).sorted()
        let majority = nodeCount / 2 + 1
        guard all.count >= majority else { return nil }
        let medians = (0...all.count - majority)
            .filter { all[$0 + majority - 1] - all[$0] <= Self.toleranceMilliseconds }
            .map { all[$0 + majority / 2] }
        return medians.contains { abs($0) <= Self.toleranceMilliseconds } ? 0 : medians.first
    }
}
