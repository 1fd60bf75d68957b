import CairnTransfer

/// Shows the phases of a backup, a restore or a migration on the standard error.
final class TransferProgress: TransferObserver {
    private(set) var lines = ProgressLines(total: nil)

    deinit { lines.clear() }

    func begin(total: UInt64?, done: UInt64) {
        lines = ProgressLines(total: total)
        lines.resume(at: done)
    }

    func advance(to done: UInt64, about subject: String) { lines.show(done, about: subject) }

    func note(_ text: String) { lines.note(text) }
}

extension Checkpoint: CheckpointStore {}
