import CairnBase
import CairnProtocol
import Synchronization

/// Which reads of a collection are tried on the event loop. One that outgrows the loop's budget begins anew on a
/// worker, so its shape goes there at once for a while.
final class InlineAttempts: Sendable {
    private let backoff = Mutex(AttemptBackoff<ReadShape>())

    /// To be asked once for each read.
    func allows(_ request: GroupRequest) -> Bool { backoff.withLock { $0.allows(ReadShape(request)) } }

    func note(_ request: GroupRequest, fitted: Bool) {
        backoff.withLock { $0.note(succeeded: fitted, ReadShape(request)) }
    }
}
