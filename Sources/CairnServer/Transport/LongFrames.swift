import CairnScheduling
import Synchronization

/// When this process has last sent or received a piece of a long Raft frame.
///
/// Heartbeats wait behind such a frame, so its receiver hears none and its sender gets no answers. The ``Watchdog``
/// speaks for either as long as pieces move.
enum LongFrames {
    private static let movedAt = Atomic<UInt64>(0)

    static func notePiece() { movedAt.store(monotonicNanoseconds(), ordering: .relaxed) }

    static func haveMoved(since time: UInt64) -> Bool { movedAt.load(ordering: .relaxed) >= time }
}
