import CairnBSON
import CairnBase
import CairnProtocol
import CairnQuery
import CairnStorage

/// A read for change streams, with all that its answer depends on, so that it can run on any thread.
struct ChangeLogRead: PageRead {
    enum Subject: Sendable {
        /// A page of the log, which has all that it will ever have up to `resolved`.
        case log(EventsBody, resolved: Version, lost: Version)
        /// A page of what changed in collections before each was recorded.
        case history(BackfillBody, [(collection: CollectionState, recordedSince: Version)])
    }

    private static let recordsMax = 1_000
    /// Records that one page passes, wanted or not.
    private static let scannedMax = 2_000
    private static let bytesMax = 1 << 20

    let engine: Engine
    let group: GroupID
    /// The applied version when it was asked for.
    let version: Version
    let subject: Subject

    /// - Throws: `wouldNeedDisk` when the limit forbids the disk and memory does not have all.
    func run(within limit: ReadLimit? = nil) throws -> GroupReply {
        switch subject {
        case .log(let asked, let resolved, let lost): return try page(asked, through: resolved, lost: lost, limit)
        case .history(let asked, let collections):
            do { return try history(asked, of: collections) } catch let error as StorageError
                where error.code == .versionTooOld
            { throw QueryError.unrecorded(asked.scope, "that is longer ago than storage.history-seconds") }
        }
    }

    private func page(_ asked: EventsBody, through resolved: Version, lost: Version, _ limit: ReadLimit?) throws
        -> GroupReply
    {
        let (after, end) = (asked.after, ChangePosition(after: resolved))
        var (positions, records): ([ArraySlice<UInt8>], [Document]) = ([], [])
        func reply(read: ChangePosition, isAtEnd: Bool) -> GroupReply {
            GroupReply(
                EventsReply(positions: positions, read: read, isAtEnd: isAtEnd, lost: lost, seen: version),
                documents: records)
        }
        guard after < end else { return reply(read: after, isAtEnd: true) }
        let cursor = try ReadView(engine: engine, version: version, limit: limit)
            .range(lower: (ChangeLog.key(after) + [0])[...], upper: ChangeLog.key(end)[...])
        var filter = ScopeFilter(asked.scopes)
        var (scanned, room) = (0, min(max(asked.bytesMax, 1), Self.bytesMax))
        var last: ArraySlice<UInt8> = []
        while try cursor.next() {
            let position = cursor.key.dropFirst(KeySpace.prefixBytes)
            // When one collection takes another's name, a router has to see both records at once.
            if room <= 0 || records.count >= Self.recordsMax || scanned >= Self.scannedMax,
                group != .meta || position.prefix(8) != last.prefix(8), let read = ChangePosition(bytes: last)
            {
                return reply(read: read, isAtEnd: false)
            }
            let record = Document(trusted: cursor.value)
            (last, scanned) = (position, scanned + 1 + record.byteCount >> 12)
            guard filter.passes(ChangeRecord(record)) else { continue }
            positions.append(position)
            records.append(record)
            room -= record.byteCount
        }
        return reply(read: end, isAtEnd: true)
    }

    /// Goes through the documents that changed, and through each one's versions from the newest. A step begins at
    /// `version u64 LE ‖ key`.
    private func history(
        _ asked: BackfillBody, of collections: [(collection: CollectionState, recordedSince: Version)]
    ) throws -> GroupReply {
        var (positions, records, bytes): ([ChangePosition], [Document], Int) = ([], [], 0)
        func reply(resume: [UInt8]?) -> GroupReply {
            GroupReply(
                BackfillBody(asked.scope, since: asked.since, resume: resume, positions: positions), documents: records)
        }
        var order: (version: Version, stored: ArraySlice<UInt8>?)?
        let first = asked.resume?.dropFirst(8) ?? []
        let firstVersion = asked.resume.flatMap { SystemKey.number($0.prefix(8)) }.map { Version($0) }
        for (collection, through) in collections {
            let prefix = KeySpace.prefix(collection.id, .records)
            let upper = KeySpace.prefix(collection.id, IndexID(1))
            guard first.lexicographicallyPrecedes(upper) else { continue }
            let lower = first.starts(with: prefix) ? first : prefix[...]
            let changed = try engine.makeChangeIterator(
                since: asked.since, lower: lower, upper: upper[...], at: through)
            try changed.seekToFirst()
            while changed.isValid {
                let key = changed.key
                var newer =
                    key == first ? try change(of: key, asked.since, firstVersion) : (changed.version, changed.value)
                while let (version, value) = newer {
                    guard records.count < Self.recordsMax, bytes < Self.bytesMax else {
                        return reply(resume: SystemKey.bytes(version.rawValue) + key)
                    }
                    newer = try change(of: key, asked.since, Version(version.rawValue - 1))
                    let former = if let newer { newer.value } else { try engine.get(key, at: asked.since) }
                    guard former != nil || value != nil else { continue }
                    let (old, new) = (former.map(Document.init(trusted:)), value.map(Document.init(trusted:)))
                    let description = if let old, let new { UpdateDescription.of(old, new) } else { Document?.none }
                    let record = ChangeRecord(from: old, to: new, description: description, in: collection.descriptor)
                    if order?.version != version {
                        order = (version, try engine.get(SystemKey.writeOrder.bytes[...], at: version))
                    }
                    let place = WriteOrder.place(of: key, at: version, in: order?.stored)
                    let id = place[...] + KeySpace.order(ofRecord: key)
                    positions.append(ChangePosition(version, group: group, collection: collection.id, id: id))
                    records.append(record.document)
                    bytes += record.document.byteCount
                }
                try changed.next()
            }
        }
        return reply(resume: nil)
    }

    /// The last write of a key after one version and up to another.
    private func change(of key: ArraySlice<UInt8>, _ since: Version, _ through: Version?) throws
        -> (version: Version, value: ArraySlice<UInt8>?)?
    {
        guard let through, through > since else { return nil }
        let changed = try engine.makeChangeIterator(since: since, lower: key, upper: key + [0], at: through)
        try changed.seekToFirst()
        return changed.isValid ? (changed.version, changed.value) : nil
    }
}

extension ChangeLogRead.Subject {
    /// - Throws: when what changed before the scope was recorded cannot be worked out any more.
    init(history asked: BackfillBody, in catalog: Catalog) throws {
        guard asked.since >= catalog.changeLosses.ended, catalog.recordings[asked.scope] != nil else {
            throw QueryError.unrecorded(asked.scope, "its recording had ended")
        }
        var collections: [(collection: CollectionState, recordedSince: Version)] = []
        for collection in catalog.collections.values where catalog.isWatchable(collection) {
            let scope = collection.descriptor.scope
            guard scope.withWider.contains(asked.scope), let since = catalog.recordedSince(scope), since > asked.since
            else { continue }
            let named = collection.descriptor.readableSince
            guard named <= asked.since else {
                throw QueryError.unrecorded(asked.scope, "\(scope) was renamed or replaced since")
            }
            collections.append((collection, since))
        }
        self = .history(asked, collections.sorted { $0.collection.id < $1.collection.id })
    }
}

/// Tells the records in some scopes from the others.
private struct ScopeFilter {
    private let scopes: Set<WatchScope>?
    private var last: (collection: CollectionID, epoch: UInt64, passes: Bool)?

    init(_ scopes: [WatchScope]?) { self.scopes = scopes.map(Set.init) }

    mutating func passes(_ record: ChangeRecord) -> Bool {
        guard let scopes else { return true }
        let (collection, epoch) = (record.collection, record.epoch)
        if let last, last.collection == collection, last.epoch == epoch { return last.passes }
        let passes = WatchScope(record.namespace).withWider.contains(where: scopes.contains)
        last = (collection, epoch, passes)
        return passes
    }
}
