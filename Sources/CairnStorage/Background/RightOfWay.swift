/// Lets a long write that clients wait for go ahead of the flushes and compactions on its disk.
///
/// A short sync waits for one piece of a table. A log entry of 16 MiB would share the disk with them all along, and
/// every write of the node is behind it.
package final class RightOfWay: Sendable {
    /// For each piece of a table, so that those get on under any number of long writes.
    static let patienceSeconds = 0.1

    private let holders = Monitor(0)

    package init() {}

    package func take() { holders.withLock { $0 += 1 } }

    package func giveBack() { holders.change { $0 -= 1 } }

    /// Returns when nobody has it, or patience is over.
    func giveWay() { holders.wait(seconds: Self.patienceSeconds) { $0 == 0 } }
}
