import CairnFiles

/// Lets a long write that clients wait for go ahead of the flushes and compactions on its disk.
///
/// A short sync waits for one piece of a table. A log entry of 16 MiB would share the disk with them all along, and
/// every write of the node is behind it.
package final class RightOfWay: Sendable {
    /// For each piece of a table, so that those get on under any number of long writes.
    static let patienceSeconds = 0.1
    static let pieceBytes = 1 << 20

    private let holders = Monitor(0)

    package init() {}

    package func take() { holders.withLock { $0 += 1 } }

    package func giveBack() { holders.change { $0 -= 1 } }

    /// Returns when nobody has it, or patience is over.
    func giveWay() { holders.wait(seconds: Self.patienceSeconds) { $0 == 0 } }

    /// Reads a long block in pieces, and gives way before each. A compaction takes one block from each of its tables
    /// before it writes anything, and with large documents that is more than a hundred megabytes.
    func read(_ count: Int, at offset: UInt64, from file: any ReadableFile) throws(FileError) -> [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(count)
        while bytes.count < count {
            giveWay()
            bytes += try file.read(at: offset + UInt64(bytes.count), count: min(Self.pieceBytes, count - bytes.count))
        }
        return bytes
    }
}
