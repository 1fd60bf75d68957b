import Synchronization

/// Lets the writes that clients wait for go ahead of the flushes and compactions on their disk.
///
/// A short sync waits for one piece of a table. A log entry of 16 MiB would share the disk with them all along, and
/// every write of the node is behind it.
package final class RightOfWay: Sendable {
    /// For each piece of a table, so that those get on under any number of long writes.
    static let patienceSeconds = 0.1
    /// For so long after a short commit the next one is expected.
    static let shortCommitMemory = Duration.milliseconds(100)

    private let holders = Monitor(0)
    private let shortCommitAt = Mutex<ContinuousClock.Instant?>(nil)

    package init() {}

    package func take() { holders.withLock { $0 += 1 } }

    package func giveBack() { holders.change { $0 -= 1 } }

    /// Returns when nobody has it, or patience is over.
    func giveWay() { holders.wait(seconds: Self.patienceSeconds) { $0 == 0 } }

    /// Notes that the log syncs a few bytes. That takes as long as the disk needs for all that it was given before.
    package func noteShortCommit(at now: ContinuousClock.Instant = .now) { shortCommitAt.withLock { $0 = now } }

    var expectsShortCommit: Bool { shortCommitAt.withLock { $0 }.map { .now < $0 + Self.shortCommitMemory } ?? false }
}
