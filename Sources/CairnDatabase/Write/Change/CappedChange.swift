import CairnBSON
import CairnProtocol
import CairnStorage

/// What the change of one document does to the order of a capped collection, read before anything is written.
struct CappedChange {
    private typealias Evicted = (sequence: UInt64, record: [UInt8], size: Int, document: Document?)

    private var state: CappedOrder.State
    /// The document's place in the order.
    private let sequence: UInt64
    /// Those that an insertion pushes out, oldest first. Documents are there only when they have index entries, or
    /// streams are to hear of them.
    private var evicted: [Evicted] = []
    /// The deletions of their index entries, where those are many.
    private(set) var evictedEntries: IndexChanges?

    /// Documents that one insertion may push out. More are to go only after the limits were lowered; the insertions
    /// that follow see to the rest.
    private static let evictionsMax = 10_000
    /// The same for the bytes of those that have to be read, and are held meanwhile.
    private static let evictedBytesMax = 64 << 20
    /// The same for their index entries, which go in the insertion's log entry.
    private static let evictedEntryBytesMax = 32 << 20

    /// For a document that is replaced or deleted; nil if its collection is not capped.
    init?(existing record: [UInt8], in collection: CollectionState, _ write: WriteOperation) throws {
        guard collection.cappedLimits != nil else { return nil }
        state = try write.view.cappedState(collection.id)
        sequence = try write.view.cappedSequence(collection.id, record: record[...])
    }

    private init(appendingTo state: CappedOrder.State) { (self.state, sequence) = (state, state.next) }

    /// For a new document; nil if its collection is not capped.
    ///
    /// - Throws: ``QueryError`` 2 when the document is larger than the collection may be.
    static func inserting(
        _ document: Document, into collection: CollectionState, of statement: Int, _ write: inout WriteOperation
    ) throws -> WriteStep<CappedChange?> {
        guard let limits = collection.cappedLimits else { return .ready(nil) }
        guard document.byteCount <= limits.bytes else {
            throw QueryError(.badValue, "object to insert exceeds cappedMaxSize")
        }
        let view = write.view
        var change = CappedChange(appendingTo: try view.cappedState(collection.id))
        change.state.count += 1
        change.state.bytes += UInt64(document.byteCount)
        func isOver(_ state: CappedOrder.State) -> Bool {
            state.bytes > UInt64(limits.bytes) || limits.documents.map { state.count > UInt64($0) } ?? false
        }
        guard isOver(change.state) else { return .ready(change) }
        let needsDocuments = !collection.indexes.isEmpty || write.term.isRecorded(collection)
        var bytesLeft = evictedBytesMax
        let all = change.state.first..<change.state.next
        let need = try walkOrder(all, of: collection.id, for: statement, &write) { sequence, entry in
            let record = entry.recordKey(collection.id)
            var old: Document?
            if needsDocuments {
                old = try view.get(record[...]).map { Document(trusted: $0) }
                bytesLeft -= Int(entry.size)
            }
            change.evicted.append((sequence, record, Int(entry.size), old))
            change.state.first = sequence + 1
            change.state.count -= 1
            change.state.bytes -= UInt64(entry.size)
            return isOver(change.state) && change.evicted.count < evictionsMax && bytesLeft > 0
        }
        if let need = try need ?? change.prepareManyEntries(for: document, in: collection, of: statement, &write) {
            return .needs(need)
        }
        return .ready(change)
    }

    /// Goes through a part of the order until `body` returns false. Where clients have deleted much of it, a worker
    /// finds what is left.
    private static func walkOrder(
        _ sequences: Range<UInt64>, of id: CollectionID, for statement: Int, _ write: inout WriteOperation,
        _ body: (UInt64, CappedOrder.Entry) throws -> Bool
    ) throws -> WriteNeed? {
        let view = write.view
        var rest = sequences
        let isDone = try view.walkCappedOrder(id, rest, passedMax: ReadLimit.passedOnLoopMax) { sequence, entry in
            rest = sequence + 1..<rest.upperBound
            return try body(sequence, entry)
        }
        guard !isDone else { return nil }
        // No sequence is given out twice, so one that applied state has deleted stays so.
        let (engine, first) = (write.term.engine, rest.lowerBound)
        let step = try write.prepare(\.order, from: Document(), of: statement, isLong: true) {
            try ReadView(engine: engine, version: nil).cappedSequences(id, from: first, countMax: evictionsMax)
        } holds: {
            $0.among.lowerBound <= first && first <= $0.among.upperBound
        }
        return try step.need(orUse: { survey in
            for sequence in survey.found where rest.contains(sequence) {
                guard let value = try view.get(CappedOrder.orderKey(id, sequence)[...]) else { continue }
                guard try body(sequence, CappedOrder.Entry(decoding: value)) else { return }
            }
            try view.walkCappedOrder(id, rest.clamped(to: survey.among.upperBound..<UInt64.max), body)
        })
    }

    /// Has a worker compute the index entries of the evicted documents, if those are many. Documents whose entries
    /// would not fit into the log entry are left to the next insertions.
    private mutating func prepareManyEntries(
        for document: Document, in collection: CollectionState, of statement: Int, _ write: inout WriteOperation
    ) throws -> WriteNeed? {
        let (few, evicted) = (write.term.options.entriesOfDocumentAtOnce, evicted)
        guard write.canOffload, evicted.reduce(0, { $0 + $1.size }) > 4 * few else { return nil }
        let (indexes, options) = (collection.indexes.filter(\.isMaintained), write.term.options)
        guard EntryEstimate.isMore(than: few, ofAll: evicted.lazy.compactMap(\.document), in: indexes) else {
            return nil
        }
        if !write.hasWritten, let need = write.reserve() { return need }
        let step = try write.prepare(\.evictions, from: document, of: statement, isLong: true) {
            var (changes, count, freed) = (IndexChanges(), 0, 0)
            for old in evicted {
                // It always frees its own size, so a collection that is within its limits stays so.
                guard freed < document.byteCount || changes.byteCount < Self.evictedEntryBytesMax else { break }
                for index in indexes {
                    _ = try changes.add(index, record: old.record, old: old.document, new: nil, options)
                }
                (count, freed) = (count + 1, freed + old.size)
            }
            changes = changes.inBulk
            changes.presort(options)
            return EvictedEntries(evicted: evicted.map { ($0.record, $0.document) }, count: count, changes: changes)
        } holds: {
            $0.evicted.elementsEqual(evicted) { $0.record == $1.record && isSame($0.document, $1.document) }
        }
        return step.need(orUse: { known in
            for bulk in known.changes.bulks { write.term.largeTables.keep(bulk.table) }
            evictedEntries = known.changes
            while self.evicted.count > known.count, let spared = self.evicted.popLast() {
                state.first = spared.sequence
                state.count += 1
                state.bytes += UInt64(spared.size)
            }
        })
    }

    /// The last part of an insertion's validation: the deletions of the evicted documents.
    func validateEvictions(
        in collection: CollectionState, _ write: inout WriteOperation,
        into valid: inout [(change: ValidatedChange, size: Int)]
    ) throws -> WriteNeed? {
        // Their number has a bound of its own, and a worker could do nothing for them.
        if !evicted.isEmpty { write.beginApplying() }
        for (_, record, size, document) in evicted {
            let change = DocumentChange(collection: collection, key: record, old: document, new: nil, statement: nil)
            let hasEntries = document != nil && evictedEntries == nil
            let step = hasEntries ? try change.validate(&write) : try change.validateWithoutEntries(&write)
            if let need = step.need(orUse: { valid.append(($0, size)) }) { return need }
        }
        return nil
    }

    /// Writes the order. What is too much after a document has grown goes with the next insertion.
    func apply(_ change: DocumentChange, _ write: inout WriteOperation) {
        let (id, record) = (change.collection.id, change.key[...])
        var state = state
        switch (change.old, change.new) {
        case (let old?, let new?):
            guard old.byteCount != new.byteCount else { return }
            state.bytes = state.bytes - UInt64(old.byteCount) + UInt64(new.byteCount)
        case (let old?, nil):
            state.count -= 1
            state.bytes -= UInt64(old.byteCount)
            if state.first == sequence { state.first += 1 }
            write.delete(CappedOrder.orderKey(id, sequence))
            write.delete(CappedOrder.placeKey(id, record: record))
        case (nil, _):
            for old in evicted {
                write.delete(CappedOrder.orderKey(id, old.sequence))
                write.delete(CappedOrder.placeKey(id, record: old.record[...]))
            }
            write.put(CappedOrder.placeKey(id, record: record), SystemKey.bytes(sequence)[...])
            state.next += 1
        }
        if let new = change.new {
            let entry = CappedOrder.Entry(size: new.byteCount, record: record)
            write.put(CappedOrder.orderKey(id, sequence), entry.encoded[...])
        }
        write.put(CappedOrder.stateKey(id), state.encoded[...])
    }
}

/// The index entries that leave a capped collection with the first `count` of some documents.
struct EvictedEntries: Sendable {
    let evicted: [(record: [UInt8], document: Document?)]
    let count: Int
    let changes: IndexChanges
}
