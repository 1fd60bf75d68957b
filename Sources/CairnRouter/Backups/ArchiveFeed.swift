import CairnBSON
import CairnBase
import CairnProtocol
import CairnSecurity

/// All changes of a cluster for the archive of its backups, in whole versions.
///
/// Unlike a change stream it names collections by their UUIDs, tells of the catalog by its new entries, and has
/// `system.js`, the database `admin` and the users too.
///
/// - Note: not `Sendable`; it lives on its router's loop.
package final class ArchiveFeed: CatalogClient {
    package enum Change: Sendable {
        case document(ChangeRecord)
        /// - Parameter isWhole: false if the options lack `ChangeRecord.longOptions`, which are as before.
        case collection(definition: Document, isWhole: Bool)
        case dropped(CollectionID)
        /// All roles and users. They are looked at once for each call of ``ArchiveFeed/next()``.
        case users([Document])
        /// Its version was reached at this earlier time. Versions run ahead after a change of leaders.
        case clock(milliseconds: Int64)
    }

    /// One call gives about so much, or one version.
    private static let bytesMax = 4 << 20
    /// Nodes' clocks differ by less as a rule, which is not worth an event.
    private static let aheadMillisecondsMin: Int64 = 100

    let catalog: Catalog
    /// All up to here was given out.
    package private(set) var version: Version
    /// Whether the last call has come up to the present.
    package private(set) var isCurrent = false
    private let feed: ChangeFeed
    /// What was taken from the feed of a version that is not complete yet.
    private var pending: [(version: Version, change: Change)] = []
    private var directory = Directory()

    /// Begins after `wanted` if the groups have recorded all that came since, and otherwise at the present.
    package init(_ router: Router, after wanted: Version?) async throws(QueryError) {
        let caller = router.caller
        try await caller.require(.safeguards, for: "backups")
        let request = GroupRequest(.record, collection: .system, body: RecordBody([.cluster]).document)
        let recorded = try await caller.ask(caller.layout.groups.map { GroupCall($0.id, request) }, caller.ownStep)
            .replies().map { RecordReply($0.body) }
        let earliest = recorded.map { max($0.since.first ?? .max, $0.lost) }.max() ?? .max
        if let wanted, wanted >= earliest {
            version = wanted
        } else {
            version = max(earliest, try await Backups.present(caller, caller.ownStep))
        }
        catalog = router.catalog
        feed = ChangeFeed(
            caller, caller.clock, groups: caller.layout.dataGroups, scopes: nil, after: ChangePosition(after: version),
            waits: false)
    }

    /// The changes behind ``version``, which it moves on. After an error the feed is of no further use.
    package func next() async throws(QueryError) -> [(version: Version, change: Change)] {
        let present = ChangePosition(after: max(try await Backups.present(caller, caller.ownStep), caller.wallVersion))
        var (bytes, sliceBegan) = (0, clock.nanoseconds)
        while true {
            let before = feed.position
            for (position, record) in feed.takeRecords() {
                bytes += record.document.byteCount
                if let change = try Self.change(of: record) { pending.append((position.version, change)) }
            }
            if let failure = feed.failure { throw failure }
            isCurrent = feed.position >= present
            if isCurrent || bytes >= Self.bytesMax && feed.position.completed > version { break }
            let progress = Awaited<Void>()
            feed.onProgress = { [weak feed] in
                feed?.onProgress = {}
                progress.set(())
            }
            feed.advance(to: present.version)
            if feed.position > before {
                try await work.yield(since: &sliceBegan)
            } else if await progress.result(isInterruptible: true) == nil {
                throw .interruption
            }
        }
        let (former, reached) = (version, feed.position.completed)
        var changes = Array(pending.prefix { $0.version <= reached })
        pending.removeFirst(changes.count)
        if reached > former, let users = try await changedUsers(at: reached) {
            changes.append((reached, .users(users)))
        }
        if reached > former,
            Int64(VersionClock.milliseconds(of: reached)) > clock.wallMilliseconds + Self.aheadMillisecondsMin
        {
            changes.append((reached, .clock(milliseconds: clock.wallMilliseconds)))
        }
        version = reached
        return changes
    }

    private static func change(of record: ChangeRecord) throws(QueryError) -> Change? {
        if record.collection == .notices { return nil }
        guard record.collection == .catalog else { return .document(record) }
        guard let after = record.after, let definition = try CatalogEntry(after).definitionForBackup else {
            return record.id.int64Exactly.flatMap(UInt32.init(exactly:)).map { .dropped(CollectionID($0)) }
        }
        return .collection(definition: definition, isWhole: record.hasLongOptions)
    }

    private func changedUsers(at version: Version) async throws(QueryError) -> [Document]? {
        let read: (directory: Directory, changes: [DirectoryChange])
        do throws(QueryError) {
            read = try await DirectoryStore(catalog: catalog).read(
                directory, at: version, patience: options.commandNanoseconds)
        } catch  where error.code == .snapshotTooOld {
            // The feed is far behind. It hears of the users when it has caught up.
            return nil
        }
        guard !read.changes.isEmpty else { return nil }
        directory = read.directory
        return try await work.offload(isBounded: true, caller.ownStep) { [directory] () throws(QueryError) in
            try directory.listingForBackup()
        }
    }
}
