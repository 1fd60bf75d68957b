import CairnBase
import CairnRaft

/// A snapshot that waits until the tablet has been flushed in the background.
///
/// A checkpoint first writes what the tablet has in memory, and the loop waits for it. After a flush that is only what
/// came meanwhile, and after a second one hardly anything.
struct ComingSnapshot {
    /// So much a checkpoint may write itself.
    static let unflushedBytesMax = 256 << 10
    static let flushesMax = 2
    /// A flush that takes longer is not waited for: the checkpoint says what is wrong.
    static let patienceNanoseconds: UInt64 = 5_000_000_000

    let peer: NodeID
    /// How many flushes were asked for, what the last one makes durable, and until when it is waited for.
    let flushes: Int
    let index: LogIndex
    let until: UInt64
}
