import CairnBase
import CairnProtocol
import Logging
import Synchronization

/// Compares a node's wall clock with those of its peers, and keeps a wrong one away from the data.
///
/// Versions follow the wall clock and never go back, so one entry that is stamped an hour ahead would part its group
/// from the others for an hour. A node therefore goes by its wall clock only while that is near the time on which a
/// majority has agreed last (``LoopClock/wallMilliseconds``). One that stays far from it is *skewed*: it hands its
/// leaderships over and sends its clients to other nodes.
///
/// May be called on any thread.
final class NodeClock: Sendable {
    /// When all clocks are set at once, each node takes itself for the wrong one until its peers have answered again.
    private static let graceMilliseconds: Int64 = 3_000

    private struct State {
        var offsets = ClockOffsets()
        var nodeCount = 0
        /// Since when the clock is far from the majority's, and by how much that is ahead.
        var deviation: (since: Int64, offset: Int64)?
    }

    private let state = Mutex(State())
    private let skewed = Atomic(false)
    private let logger: Logger

    init(logger: Logger) { self.logger = logger }

    var isSkewed: Bool { skewed.load(ordering: .relaxed) }

    /// By how many milliseconds each peer that has answered lately is ahead of this node, in the order of the peers.
    var offsets: [(peer: NodeID, milliseconds: Int64)] {
        let (wall, monotonic) = (LoopClock.systemMilliseconds, LoopClock.monotonicMilliseconds)
        return state.withLock { $0.offsets.offsets(wall: wall, monotonic: monotonic) }.sorted { $0.key < $1.key }
            .map { ($0.key, $0.value) }
    }

    /// Why the node neither leads nor routes; nil while it does.
    var refusal: String? {
        guard isSkewed, let offset = state.withLock({ $0.deviation?.offset }) else { return nil }
        return "the clock of this node is \(Self.distance(-offset)) that of most nodes, so it neither leads nor routes:"
            + " set the clock"
    }

    /// What the owner should see to.
    var warnings: [String] {
        if let refusal { return [refusal] }
        return offsets.filter { abs($0.milliseconds) > ClockOffsets.toleranceMilliseconds }
            .map { "the clock of node \($0.peer.rawValue) is \(Self.distance($0.milliseconds)) that of this node" }
    }

    private static func distance(_ ahead: Int64) -> String {
        "\((abs(ahead) + 500) / 1_000) s \(ahead > 0 ? "ahead of" : "behind")"
    }

    /// Takes in a peer's wall clock, which it was asked for at `askedAt` by ``LoopClock/monotonicMilliseconds``.
    func note(_ wall: Int64, of peer: NodeID, askedAt: Int64) {
        state.withLock { state in
            state.offsets.note(wall, of: peer, askedAt: askedAt, answeredAt: LoopClock.monotonicMilliseconds)
            judge(&state)
        }
    }

    /// To be called before peers are dialed, and about once a second.
    func review(in layout: ClusterLayout) {
        state.withLock { state in
            if state.nodeCount == 0 { LoopClock.trust(offset: 0) }
            state.nodeCount = max(1, layout.nodes.count { $0.state != .lost })
            judge(&state)
        }
    }

    private func judge(_ state: inout State) {
        let now = LoopClock.monotonicMilliseconds
        let offset = state.offsets.majorityOffset(
            nodeCount: state.nodeCount, wall: LoopClock.systemMilliseconds, monotonic: now)
        if let offset { LoopClock.trust(offset: offset) }
        let since = state.deviation?.since ?? now
        state.deviation = offset.flatMap { $0 == 0 ? nil : (since, $0) }
        let isSkewed = state.deviation != nil && now - since >= Self.graceMilliseconds
        guard skewed.exchange(isSkewed, ordering: .relaxed) != isSkewed else { return }
        if isSkewed {
            logger.error(
                "the clock is far from that of most nodes: the node neither leads nor routes until it is set",
                metadata: ["ahead-ms": "\(-(offset ?? 0))"])
        } else {
            logger.notice("no majority contradicts the clock any more: the node leads and routes again")
        }
    }
}
