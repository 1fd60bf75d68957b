import CairnBSON
import CairnFiles
import CairnProtocol
import CairnQuery

/// The insertion, replacement or deletion of one document, as a statement has prepared it.
struct DocumentChange {
    let collection: CollectionState
    /// The key of its record.
    let key: [UInt8]
    /// Nil for an insertion.
    let old: Document?
    /// Nil for a deletion.
    let new: Document?
    /// The place of its statement in the request; nil when that cannot be offloaded.
    let statement: Int?

    /// Gives what the session is going to remember in the same log entry. It may throw to prevent the change.
    typealias Image = (inout WriteOperation) throws -> WriteStep<Document?>

    /// Validates and applies the replacement or deletion of a document that the statement has found.
    ///
    /// - Parameter update: what has made `new` of `old`.
    @inline(__always)
    func execute(by update: Update? = nil, _ write: inout WriteOperation, image: Image = { _ in .ready(nil) }) throws
        -> WriteNeed?
    {
        if let need = try write.term.lock(document: key, in: collection.id, for: write.transaction) { return need }
        let capped = try CappedChange(existing: key, in: collection, write)
        return try validate(by: update, capped: capped, &write, image: image).need(orUse: { try $0.apply(&write) })
    }

    /// Derives all that goes into the log with the document, and checks it against the tip. The record is locked.
    ///
    /// - Throws: ``QueryError`` when an index or the size of a log entry forbids the change.
    func validate(
        by update: Update? = nil, capped: CappedChange? = nil, _ write: inout WriteOperation,
        image makeImage: Image = { _ in .ready(nil) }
    ) throws -> WriteStep<ValidatedChange> {
        var valid = ValidatedChange(self, capped: capped)
        if !collection.indexes.isEmpty {
            let entries = try IndexChanges.validate(self, touched: update?.touchedFields, &write)
            if let need = entries.need(orUse: { valid.entries = $0 }) { return .needs(need) }
            if let evicted = capped?.evictedEntries { valid.entries?.add(evicted) }
        }
        if write.term.isRecorded(collection) {
            if let need = try event(by: update, &write).need(orUse: { valid.event = $0 }) { return .needs(need) }
        }
        var image: Document?
        if let need = try makeImage(&write).need(orUse: { image = $0 }) { return .needs(need) }
        if valid.entries != nil || valid.event != nil,
            let need = try validateSize(valid.entries ?? IndexChanges(), (new, valid.event, image), &write)
        {
            return .needs(need)
        }
        let longest = max(new?.byteCount ?? 0, valid.event?.byteCount ?? 0, image?.byteCount ?? 0)
        if longest >= write.term.options.shippedBytesMin {
            let shipped = Shipment.validate([new, valid.event, image], record: key, of: statement, &write)
            if let need = shipped.need(orUse: { valid.shipped = $0 }) { return .needs(need) }
        }
        if let capped, let need = try capped.validateEvictions(in: collection, &write, into: &valid.evictions) {
            return .needs(need)
        }
        return .ready(valid)
    }

    /// Its ``ChangeRecord``.
    func event(by update: Update?, _ write: inout WriteOperation) throws -> WriteStep<Document> {
        let (old, new, collection) = (old, new, collection)
        let (stamp, isTransaction) = (write.transaction?.id ?? write.session, write.transaction != nil)
        let birth = KeySpace.birth(ofRecord: key[...])
        @Sendable func make() -> Document {
            let description = if let old, let new { update?.description(from: old, to: new) } else { Document?.none }
            return ChangeRecord(
                from: old, to: new, description: description, in: collection.descriptor, by: stamp,
                isTransaction: isTransaction, birth: birth
            ).document
        }
        // The record of a deletion has the document only as an image.
        let oldBytes = new != nil || collection.descriptor.keepsImages ? old?.byteCount ?? 0 : 0
        guard max(oldBytes, new?.byteCount ?? 0) >= write.term.options.bytesCopiedAtOnce else { return .ready(make()) }
        return try write.prepare(
            \.event, from: new ?? old ?? Document(), replacing: old, of: statement, isLong: true, make)
    }

    /// Refuses a change that no log entry could hold. The log would refuse it too, but with the writes of others.
    ///
    /// - Throws: ``QueryError`` 10334.
    func validateSize(
        _ entries: IndexChanges, _ values: (Document?, Document?, Document?), _ write: inout WriteOperation
    ) throws -> WriteNeed? {
        let byteCount =
            entries.byteCount + (values.0?.byteCount ?? 0) + (values.1?.byteCount ?? 0) + (values.2?.byteCount ?? 0)
        // A transaction has a limit of its own, and is logged in parts.
        guard byteCount > write.term.options.compressedChangeBytesMax, write.transaction == nil else { return nil }
        let options = write.term.options
        let tooLarge = QueryError(
            .bsonObjectTooLarge,
            "the change of one document comes to \(byteCount) bytes with its index entries and its images for streams, "
                + "and may have \(options.changeBytesMax), or \(options.compressedChangeBytesMax) once compressed: "
                + "change less at a time, or keep fewer indexes or images")
        guard byteCount <= options.changeBytesMax else { throw tooLarge }
        let compressed = try write.prepare(\.compression, from: new ?? old ?? Document(), of: statement, isLong: true) {
            let batches = entries.bulks.map(\.batch) + [entries.batch]
            let pieces = batches.map(\.encodedSlice) + [values.0, values.1, values.2].compactMap { $0?.bytes }
            return pieces.reduce(0) { $0 + Snappy.compressedCount(of: $1) }
        }
        return try compressed.need(orUse: { if $0 > options.compressedChangeBytesMax { throw tooLarge } })
    }

    /// The deletion of a capped collection's oldest document whose index entries, if any, go with the insertion's.
    func validateWithoutEntries(_ write: inout WriteOperation) throws -> WriteStep<ValidatedChange> {
        var valid = ValidatedChange(self, capped: nil)
        guard write.term.isRecorded(collection) else { return .ready(valid) }
        return try event(by: nil, &write).then { event in
            valid.event = event
            return .ready(valid)
        }
    }
}

/// A change that nothing forbids and that needs nothing more. Only ``DocumentChange`` makes one.
struct ValidatedChange {
    private let change: DocumentChange
    private let capped: CappedChange?
    fileprivate var entries: IndexChanges?
    fileprivate var event: Document?
    /// The values that have gone through the log ahead.
    fileprivate var shipped: [Document]?
    /// The documents that leave a capped collection for it, with their sizes.
    fileprivate var evictions: [(change: ValidatedChange, size: Int)] = []

    fileprivate init(_ change: DocumentChange, capped: CappedChange?) { (self.change, self.capped) = (change, capped) }

    /// Writes the document, its index entries and its record for streams, all into one log entry or transaction.
    ///
    /// - Throws: only when the catalog does not decode its own flags.
    @inline(__always)
    func apply(_ write: inout WriteOperation) throws {
        let (id, old, new) = (change.collection.id, change.old, change.new)
        try put(&write)
        if event == nil { write.noteOrder(of: change.key) }
        write.count(
            id, documents: (new == nil ? 0 : 1) - (old == nil ? 0 : 1),
            bytes: (new?.byteCount ?? 0) - (old?.byteCount ?? 0))
        guard let capped else { return }
        for (evicted, size) in evictions {
            try evicted.put(&write)
            if evicted.event == nil, evicted.entries != nil { write.noteOrder(of: evicted.change.key) }
            write.count(id, documents: -1, bytes: -size)
        }
        capped.apply(change, &write)
    }

    private func put(_ write: inout WriteOperation) throws {
        if let entries { try write.put(entries, in: change.collection) }
        if let new = change.new { write.put(change.key, new.bytes) } else { write.delete(change.key) }
        if change.collection.hasBirths, change.old == nil || change.new == nil {
            let (entry, birth) = (
                KeySpace.idKey(of: change.key), change.key[KeySpace.prefixBytes...].prefix(Birth.byteCount)
            )
            if change.new == nil { write.delete(entry) } else { write.put(entry, birth) }
        }
        if let event { write.record(event) }
        if let shipped { try write.term.leaveGaps(for: shipped) }
    }
}
