import CairnBSON
import CairnFiles
import CairnQuery

extension Evaluator {
    /// Writes a document together with its index entries and its record for streams, or throws and writes nothing.
    ///
    /// - Parameters:
    ///   - new: nil deletes `old`.
    ///   - others: entries of other documents, which are to go in the same log entry.
    ///   - statement: its place in the request; nil when it cannot be put aside.
    ///   - image: gives what the session is going to remember in the same log entry; may throw to prevent the write.
    @inline(__always)
    func write(
        _ new: Document?, over old: Document?, record key: [UInt8], in collection: CollectionState,
        by update: Update? = nil, besides others: IndexChanges? = nil, of statement: Int?,
        image: () throws -> Document? = { nil }
    ) throws {
        var entries =
            collection.indexes.isEmpty
            ? nil
            : try indexChanges(
                collection, record: key, old: old, new: new, touched: update?.touchedPaths, of: statement)
        if let others { entries?.add(others) }
        let change =
            isRecorded(collection) ? try record(from: old, to: new, by: update, in: collection, of: statement) : nil
        let image = try image()
        if entries != nil || change != nil {
            try requireFit(entries ?? IndexChanges(), (new, change, image), for: new ?? old, of: statement)
        }
        let isLong = max(new?.byteCount ?? 0, change?.byteCount ?? 0, image?.byteCount ?? 0) >= options.shippedBytesMin
        let shipped = isLong ? try requireShipped([new, change, image], record: key, of: statement) : nil
        if let entries { try write(entries, in: collection) }
        if let new { put(key, new.bytes) } else { delete(key) }
        if let change { add(record: change) } else if changes.order.matters { changes.order.note(key) }
        if let shipped { try leaveGaps(for: shipped) }
    }

    /// Refuses a change that no log entry could hold. The log would refuse it too, but with the writes of others.
    ///
    /// - Throws: ``QueryError`` 10334; ``Unprepared`` when another thread has to see how well it compresses.
    func requireFit(
        _ entries: IndexChanges, _ values: (Document?, Document?, Document?), for document: Document?,
        of statement: Int?
    ) throws {
        let byteCount =
            entries.byteCount + (values.0?.byteCount ?? 0) + (values.1?.byteCount ?? 0) + (values.2?.byteCount ?? 0)
        // A transaction has a limit of its own, and is logged in parts.
        guard byteCount > options.compressedChangeBytesMax, transaction == nil else { return }
        if byteCount <= options.changeBytesMax {
            let compressed = try work(.compression, on: document ?? Document(), of: statement, isLong: true) {
                let batches = entries.bulks.map(\.batch) + [entries.batch]
                let pieces = batches.map(\.encodedSlice) + [values.0, values.1, values.2].compactMap { $0?.bytes }
                return pieces.reduce(0) { $0 + Snappy.compressedCount(of: $1) }
            }
            if compressed <= options.compressedChangeBytesMax { return }
        }
        throw QueryError(
            .bsonObjectTooLarge,
            "the change of one document comes to \(byteCount) bytes with its index entries and its images for streams, "
                + "and may have \(options.changeBytesMax), or \(options.compressedChangeBytesMax) once compressed: "
                + "change less at a time, or keep fewer indexes or images")
    }
}
