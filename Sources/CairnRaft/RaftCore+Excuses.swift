/// A node that lives, but whose replicas cannot speak for a moment, may ask for patience.
///
/// That postpones an election or a leader's resignation and nothing else: it renews no lease, confirms no read, and is
/// no reason to refuse a vote. So safety does not depend on it, and liveness loses a bounded time.
extension RaftCore {
    /// Says that `node` is busy, and that its silence is not to be taken for its end.
    public mutating func excuse(_ node: NodeID) {
        guard !isQuiet else { return }
        if role == .follower, leader == node {
            if leaderExcuse.grant(at: clock, timeout: electionNanoseconds) { resetElectionDeadline() }
        } else if role == .leader, let offset = peerOffset(node) {
            let silence = clock - peers[offset].lastActive
            if silence < Excuse.timeoutsMax * electionNanoseconds { peers[offset].lastExcused = clock }
        }
    }
}

/// For how long somebody has been excused without a word of its own.
package struct Excuse: Sendable {
    /// After so many election timeouts it counts as hung, whatever is said for it.
    package static let timeoutsMax: UInt64 = 4

    private var since: UInt64?

    package init() {}

    /// Whether it is excused once more.
    package mutating func grant(at clock: UInt64, timeout: UInt64) -> Bool {
        let began = since ?? clock
        since = began
        return clock - began < Self.timeoutsMax * timeout
    }

    /// It has spoken for itself.
    package mutating func end() { since = nil }
}
