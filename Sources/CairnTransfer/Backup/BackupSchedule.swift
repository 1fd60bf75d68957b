import CairnBSON
import CairnBase
import CairnProtocol
import FoundationEssentials
import Logging

/// What a cluster with `backup.to` does by itself: it archives its changes, and makes and prunes backups in time.
package struct BackupSchedule: Sendable {
    private struct Observer: TransferObserver {
        let logger: Logger

        func begin(total: UInt64?, done: UInt64) {}
        func advance(to done: UInt64, about subject: String) {}
        func note(_ text: String) { logger.notice("\(text)") }
    }

    private static let pauseAfterArchiveFailure = Duration.seconds(2)
    private static let pauseAfterBackupFailure = Duration.seconds(30)

    private let cluster: any CommandRunner
    private let store: any ObjectStore
    private let keys: Repository.Keys
    private let interval: Int64
    private let retention: Int64
    private let logger: Logger

    package init(
        _ cluster: any CommandRunner, to store: any ObjectStore, keys: Repository.Keys, everySeconds: Int,
        keepSeconds: Int, logger: Logger
    ) {
        (self.cluster, self.store, self.keys, self.logger) = (cluster, store, keys, logger)
        (interval, retention) = (1_000 * Int64(everySeconds), 1_000 * Int64(keepSeconds))
    }

    /// Runs until it is cancelled. Failures go to the log and into the cluster's `BackupState`.
    package func run(following feed: any ChangeSource) async {
        // It goes on through failures of the archive, unless they leave a gap that calls for a new backup.
        var backups: (since: Version, task: Task<Void, Never>)?
        var lastFailure: String?
        while !Task.isCancelled {
            do {
                let source = try await BackupSource(cluster)
                let repository = try await source.repository(at: store, keys: keys)
                var archiver = try await Archiver(source, repository, feed)
                if backups?.since != archiver.since {
                    let (former, since) = (backups?.task, archiver.since)
                    former?.cancel()
                    await former?.value
                    backups = (since, Task { await makeBackups(of: source, in: repository, archivedSince: since) })
                }
                try await archiver.run()
            } catch {
                guard !Task.isCancelled else { break }
                if "\(error)" != lastFailure {
                    logger.error("changes are not archived", metadata: ["reason": "\(error)"])
                }
                lastFailure = "\(error)"
                await note(error, as: .archiveFailure)
                try? await Task.sleep(for: Self.pauseAfterArchiveFailure)
            }
        }
        backups?.task.cancel()
        await backups?.task.value
    }

    private func makeBackups(of source: BackupSource, in repository: Repository, archivedSince: Version) async {
        var now: Int64 { Int64(Date().timeIntervalSince1970 * 1_000) }
        while !Task.isCancelled {
            do {
                let last = try await Manifests.finished(in: repository).names().last { $0.lineage == source.lineage }
                // The archive is of use only behind a backup.
                let due =
                    last.map { $0.milliseconds > archivedSince.milliseconds ? $0.milliseconds + interval : 0 } ?? 0
                guard now >= due else {
                    try await Task.sleep(for: .milliseconds(min(due - now, 600_000)))
                    continue
                }
                let made = try await BackupRun.create(of: source, in: repository, observer: Observer(logger: logger))
                logger.info("a backup is made", metadata: ["name": "\(made.name)", "addedBytes": "\(made.addedBytes)"])
                _ = try await Retention.prune(repository, keepingSince: now - retention)
            } catch {
                guard !Task.isCancelled else { return }
                logger.error("a backup has failed", metadata: ["reason": "\(error)"])
                await note(error, as: .backupFailure)
                try? await Task.sleep(for: Self.pauseAfterBackupFailure)
            }
        }
    }

    private func note(_ error: any Error, as field: BackupState.Field) async {
        let fields = Document().appending(field.rawValue, .text(String("\(error)".prefix(1_000))))
        _ = try? await cluster.runOnce(["cairnBackupState": .document(fields)], in: "admin")
    }
}
