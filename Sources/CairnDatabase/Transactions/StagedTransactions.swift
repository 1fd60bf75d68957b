import CairnBase
import CairnProtocol
import CairnStorage

/// What a group's log says of a transaction that it commits together with others, or in several entries.
///
/// ```
/// format u8 = 1 ‖ prepared u64 ‖ decided u8 ‖ outcome u64 ‖ parts u32 ‖ count u32 ‖ group u32 …
/// count u32 ‖ (collection u32 ‖ written u8 ‖ documents i64 ‖ bytes i64) …
/// ```
struct StagedRecord: Sendable, Equatable {
    var participants: [GroupID]
    /// Those that it has written or read.
    var collections: Set<CollectionID>
    /// What it adds to each collection that it has written.
    var totals: [CollectionID: CollectionTotals]
    /// How many keys of writes there are (``SystemKey/stagedPart(_:_:)``). To delete one after the commit applies it.
    var parts: UInt32 = 0
    /// The version of the entry that has completed the staging. It commits at that or later.
    var prepared: Version?
    /// The version at which it has committed; zero when it is aborted.
    var outcome: Version?

    /// Whether something of it remains to be done here.
    var isPending: Bool { outcome == nil || parts > 0 }

    /// Whether it may change what a read of the collection at that version sees.
    func mayChange(_ collection: CollectionID, at version: Version) -> Bool {
        prepared.map { $0 <= version } == true && totals[collection] != nil
    }
}

extension StagedRecord {
    var encoded: [UInt8] {
        var writer = ByteWriter(reserving: 96)
        writer.append(1 as UInt8)
        writer.append(prepared?.rawValue ?? 0)
        writer.append(outcome == nil ? 0 : 1 as UInt8)
        writer.append(outcome?.rawValue ?? 0)
        writer.append(parts)
        writer.append(UInt32(participants.count))
        for group in participants { writer.append(group.rawValue) }
        writer.append(UInt32(collections.count))
        for collection in collections.sorted() {
            writer.append(collection.rawValue)
            writer.append(totals[collection] == nil ? 0 : 1 as UInt8)
            writer.append(totals[collection]?.documents ?? 0)
            writer.append(totals[collection]?.bytes ?? 0)
        }
        return writer.bytes
    }

    init(decoding bytes: ArraySlice<UInt8>) throws(ProtocolError) {
        var reader = ByteReader(bytes)
        guard try reader.integer(UInt8.self) == 1 else { throw ProtocolError("a transaction of an unknown format") }
        self.init(participants: [], collections: [], totals: [:])
        let version = Version(try reader.integer(UInt64.self))
        prepared = version == .zero ? nil : version
        let (isDecided, decided) = (try reader.integer(UInt8.self) == 1, try reader.integer(UInt64.self))
        outcome = isDecided ? Version(decided) : nil
        parts = try reader.integer(UInt32.self)
        for _ in 0..<(try reader.count(ofAtLeast: 4)) { participants.append(GroupID(try reader.integer(UInt32.self))) }
        for _ in 0..<(try reader.count(ofAtLeast: 21)) {
            let (collection, isWritten) = (
                CollectionID(try reader.integer(UInt32.self)), try reader.integer(UInt8.self)
            )
            let change = CollectionTotals(
                documents: try reader.integer(Int64.self), bytes: try reader.integer(Int64.self))
            collections.insert(collection)
            if isWritten == 1 { totals[collection] = change }
        }
        try reader.expectEnd()
    }
}

/// The records of transactions in applied state, on every replica.
final class StagedTransactions {
    /// What a reader on another thread needs to know of them.
    struct Unsettled: Sendable {
        fileprivate var pending: [SessionStamp: StagedRecord] = [:]
        /// The version of the last entry that has finished a transaction in each collection.
        fileprivate var finishedAt: [CollectionID: Version] = [:]
        /// Of earlier entries that is not known.
        fileprivate var knownSince = Version.zero

        /// Whether a transaction may be missing from a read at `version` that was acknowledged, or commits below it.
        func concern(_ collection: CollectionID, at version: Version) -> Bool {
            finishedAt[collection] ?? knownSince > version
                || pending.values.contains { $0.mayChange(collection, at: version) }
        }
    }

    /// What one log entry does to them.
    struct Changes {
        /// Nil for one that is deleted.
        var records: [(id: SessionStamp, record: StagedRecord?)] = []
        var late: [(batch: WriteBatch, version: Version)] = []
    }

    private(set) var unsettled = Unsettled()
    /// Committed and applied. They stay until no other participant can ask for them.
    private(set) var finished: [SessionStamp: StagedRecord] = [:]
    /// No entry after this version has finished one.
    private(set) var lastFinished = Version.zero

    var pending: [SessionStamp: StagedRecord] { unsettled.pending }
    var hasPending: Bool { !unsettled.pending.isEmpty }

    init() {}

    init(reading engine: Engine) throws {
        let (lower, upper) = (SystemKey.prefix(.staged), SystemKey.prefixEnd(.staged))
        let cursor = try ReadView(engine: engine, version: nil).range(lower: lower[...], upper: upper[...])
        while try cursor.next() {
            guard case .staged(let id)? = SystemKey(cursor.key) else {
                throw DatabaseError(.corruption, "the key of a transaction is damaged")
            }
            _ = note(try StagedRecord(decoding: cursor.value), of: id, at: engine.lastVersion)
        }
        (lastFinished, unsettled.knownSince) = (engine.lastVersion, engine.lastVersion)
    }

    /// Reads what a batch is going to do, and changes nothing.
    func changes(by batch: WriteBatch, in engine: Engine) throws -> Changes {
        var changes = Changes()
        try batch.forEach { operation throws in
            switch operation {
            case .put(let key, let value):
                guard case .staged(let id)? = SystemKey(key) else { return }
                changes.records.append((id, try StagedRecord(decoding: value)))
            case .delete(let key):
                switch SystemKey(key) {
                case .staged(let id): changes.records.append((id, nil))
                case .stagedPart(let id, _):
                    // Its record comes just before it.
                    guard let (last, record) = changes.records.last, last == id else {
                        throw DatabaseError(.corruption, "a part of transaction \(id.text) goes without its record")
                    }
                    guard let version = record?.outcome, version != .zero else { return }
                    guard let writes = try engine.get(key) else {
                        throw DatabaseError(.corruption, "a part of transaction \(id.text) is missing")
                    }
                    changes.late.append((ChangeLog.dating(try WriteBatch(decoding: writes), version), version))
                default: break
                }
            case .deleteRange: break
            }
        }
        return changes
    }

    /// Takes in a record that the entry at `version` has written or deleted.
    ///
    /// - Returns: whether the transaction was pending, and is so no more.
    func note(_ record: StagedRecord?, of id: SessionStamp, at version: Version) -> Bool {
        guard record?.isPending != true else {
            unsettled.pending[id] = record
            return false
        }
        finished[id] = record
        if let record {
            lastFinished = version
            for collection in record.totals.keys { unsettled.finishedAt[collection] = version }
        }
        return unsettled.pending.removeValue(forKey: id) != nil
    }

    /// The collections written by the pending transactions in which any of these groups takes part.
    func collections(sharedWith groups: [GroupID]) -> [CollectionID] {
        guard !groups.isEmpty else { return [] }
        let groups = Set(groups)
        return Set(pending.values.filter { !groups.isDisjoint(with: $0.participants) }.flatMap(\.totals.keys)).sorted()
    }

    /// No transaction that is pending here, or will be, commits at or below it.
    func horizon(_ applied: Version) -> Version {
        pending.values.compactMap(\.prepared).min().map { Version($0.rawValue - 1) } ?? applied
    }
}
