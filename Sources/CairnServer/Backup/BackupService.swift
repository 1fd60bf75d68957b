import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnRouter
import CairnScheduling
import CairnTransfer

/// Runs the cluster's `BackupSchedule` while this node leads the meta group, and keeps the node's ``BackupStatus``.
struct BackupService: Sendable {
    private let shared: NodeShared
    private let loops: [NodeLoop]
    private let schedule: BackupSchedule?

    /// - Throws: `ConfigurationError` if the master key cannot be had.
    init(_ shared: NodeShared, loops: [NodeLoop]) async throws {
        (self.shared, self.loops) = (shared, loops)
        let configuration = shared.configuration
        guard let store = try configuration.backupStore() else {
            schedule = nil
            return
        }
        // The previous key may be gone by now: the folder needs it only once.
        let keys = Repository.Keys(
            try await configuration.encryption?.masterKey(),
            previous: try? await configuration.previousEncryption?.masterKey())
        schedule = BackupSchedule(
            OwnRouter(loop: loops[loops.count - 1]), to: store, keys: keys,
            everySeconds: configuration.backupEverySeconds,
            keepSeconds: configuration.backupKeepSeconds, logger: shared.logger)
    }

    /// Until it is cancelled.
    func run() async {
        var running: Task<Void, Never>?
        var seen = Version.zero
        repeat {
            let (engine, leads) = await loops.home(of: .meta).perform { [node = shared.configuration.node] in
                ($0.replicas.table.groups[.meta]?.database.engine, $0.replicas.leader(of: .meta) == node)
            }
            if leads, running == nil, let schedule {
                running = Task { await schedule.run(following: OwnRouter(loop: loops[loops.count - 1])) }
            } else if !leads, let task = running.take() {
                task.cancel()
                await task.value
            }
            guard let engine else {
                shared.backupState.withLock { $0 = nil }
                continue
            }
            guard engine.lastVersion != seen else { continue }
            seen = engine.lastVersion
            let state = await WorkerPools.offload { engine.backupState() }
            shared.backupState.withLock { $0 = state }
        } while (try? await Task.sleep(for: .milliseconds(500))) != nil
        running?.cancel()
        await running?.value
    }
}

/// The router of one of the node's loops, for work that is not on that loop.
private struct OwnRouter: CommandRunner, ChangeSource {
    let loop: NodeLoop

    func reply(to command: Document, sequences: Sequences, in database: String) async throws -> Document {
        try Task.checkCancellation()
        return await loop.perform {
            await $0.router.run(
                ClientCommand(
                    name: command.first?.name.string ?? "", database: database, body: command, sequences: sequences))
        }
    }

    func open(after version: Version?) async throws -> Version {
        try await loop.perform { loop in
            let feed = try await ArchiveFeed(loop.router, after: version)
            loop.member?.archiveFeed = feed
            return feed.version
        }
    }

    func next() async throws -> (
        changes: [(version: Version, change: ArchiveFeed.Change)], upTo: Version, isCurrent: Bool
    ) {
        try await loop.perform { loop in
            guard let feed = loop.member?.archiveFeed else { throw CancellationError() }
            return (try await feed.next(), feed.version, feed.isCurrent)
        }
    }
}
