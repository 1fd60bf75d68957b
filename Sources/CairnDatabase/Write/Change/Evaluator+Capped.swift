import CairnBSON
import CairnQuery
import CairnStorage

// The order of a capped collection, kept with every change of its documents. What a change needs to know is read before
// anything is written; so each comes in two halves.
extension Evaluator {
    /// What the insertion of a document does to the order.
    struct CappedInsertion {
        fileprivate var state: CappedOrder.State
        /// Those that make room, oldest first; documents are there only when they have index entries, or
        /// streams are to hear of them.
        fileprivate var evicted: [Evicted] = []
        /// The deletions of their index entries, where those are many.
        fileprivate(set) var entries: IndexChanges?

        /// Leaves those from a place on to the next insertions.
        fileprivate mutating func spare(from place: Int) {
            while evicted.count > place, let spared = evicted.popLast() {
                state.first = spared.sequence
                state.count += 1
                state.bytes += UInt64(spared.size)
            }
        }
    }

    fileprivate typealias Evicted = (sequence: UInt64, record: [UInt8], size: Int, document: Document?)

    /// Documents that one insertion may push out. More are to go only after the limits were lowered; the insertions that
    /// follow see to the rest.
    private static let evictionsMax = 10_000
    /// The same for the bytes of those that have to be read, and are held meanwhile.
    private static let evictedBytesMax = 64 << 20
    /// The same for their index entries, which go in the insertion's log entry.
    private static let evictedEntryBytesMax = 32 << 20

    /// - Throws: ``QueryError`` 2 when the document is larger than the collection may be.
    func makeRoom(for document: Document, in collection: CollectionState, of statement: Int) throws -> CappedInsertion?
    {
        guard let limits = collection.cappedLimits else { return nil }
        guard document.byteCount <= limits.bytes else {
            throw QueryError(.badValue, "object to insert exceeds cappedMaxSize")
        }
        var insertion = CappedInsertion(state: try view.cappedState(collection.id))
        var state = insertion.state
        state.count += 1
        state.bytes += UInt64(document.byteCount)
        func isOver(_ state: CappedOrder.State) -> Bool {
            state.bytes > UInt64(limits.bytes) || limits.documents.map { state.count > UInt64($0) } ?? false
        }
        if isOver(state) {
            var bytesLeft = Self.evictedBytesMax
            try walkOrder(state.first..<state.next, of: collection.id, for: statement) { sequence, entry in
                let record = entry.recordKey(collection.id)
                var old: Document?
                if !collection.indexes.isEmpty || isRecorded(collection) {
                    old = try view.get(record[...]).map { Document(trusted: $0) }
                    bytesLeft -= Int(entry.size)
                }
                insertion.evicted.append((sequence, record, Int(entry.size), old))
                state.first = sequence + 1
                state.count -= 1
                state.bytes -= UInt64(entry.size)
                return isOver(state) && insertion.evicted.count < Self.evictionsMax && bytesLeft > 0
            }
        }
        insertion.state = state
        if let (count, entries) = try manyEntries(of: insertion.evicted, for: document, in: collection, of: statement) {
            insertion.entries = entries
            insertion.spare(from: count)
        }
        return insertion
    }

    /// Goes through a part of the order until `body` returns false.
    ///
    /// - Throws: ``Unprepared`` where clients have deleted so much that another thread has to find what is left.
    private func walkOrder(
        _ sequences: Range<UInt64>, of id: CollectionID, for statement: Int,
        _ body: (UInt64, CappedOrder.Entry) throws -> Bool
    ) throws {
        var rest = sequences
        do {
            return try view.walkCappedOrder(id, rest, passedMax: ReadLimit.passedOnLoopMax) { sequence, entry in
                rest = sequence + 1..<rest.upperBound
                return try body(sequence, entry)
            }
        } catch is RangeCursor.PassedTooMany {}
        // No sequence is given out twice, so one that applied state has deleted stays so.
        let survey = try work(.order, on: Document(), of: statement, isLong: true) { [engine, rest] in
            try ReadView(engine: engine, version: nil)
                .cappedSequences(id, from: rest.lowerBound, countMax: Self.evictionsMax)
        } holds: {
            $0.among.lowerBound <= rest.lowerBound && rest.lowerBound <= $0.among.upperBound
        }
        for sequence in survey.found where rest.contains(sequence) {
            guard let value = try view.get(CappedOrder.orderKey(id, sequence)[...]) else { continue }
            guard try body(sequence, CappedOrder.Entry(decoding: value)) else { return }
        }
        try view.walkCappedOrder(id, rest.clamped(to: survey.among.upperBound..<UInt64.max), body)
    }

    /// Has another thread work out the entries of those that make room.
    ///
    /// - Returns: how many of them go now, and their entries; nil where the entries are few.
    private func manyEntries(
        of evicted: [Evicted], for document: Document, in collection: CollectionState, of statement: Int
    ) throws -> (count: Int, entries: IndexChanges)? {
        let few = options.entriesOfDocumentAtOnce
        guard isBounded, evicted.reduce(0, { $0 + $1.size }) > 4 * few else { return nil }
        let indexes = collection.indexes.filter(\.isMaintained)
        guard EntryEstimate.isMore(than: few, ofAll: evicted.lazy.compactMap(\.document), in: indexes) else {
            return nil
        }
        if !hasWritten { try requireRoom() }
        let known = try work(.evictions, on: document, of: statement, isLong: true) { [options] in
            var (changes, count, freed) = (IndexChanges(), 0, 0)
            for old in evicted {
                // It always makes room for itself, so a collection that is within its limits stays so.
                guard freed < document.byteCount || changes.byteCount < Self.evictedEntryBytesMax else { break }
                for index in indexes {
                    _ = try changes.add(index, record: old.record, old: old.document, new: nil, options)
                }
                (count, freed) = (count + 1, freed + old.size)
            }
            changes = changes.inBulk
            changes.presort(options)
            return EvictedEntries(documents: evicted.map(\.document), count: count, changes: changes)
        } holds: {
            $0.documents.elementsEqual(evicted) { isSame($0, $1.document) }
        }
        for bulk in known.changes.bulks { largeTables.keep(bulk.table) }
        return (known.count, known.changes)
    }

    /// Gives a document that has been stored its place, and takes those away that made room for it.
    func append(
        _ document: Document, record: [UInt8], _ insertion: CappedInsertion, to collection: CollectionState
    ) throws {
        for (sequence, record, size, document) in insertion.evicted {
            delete(CappedOrder.orderKey(collection.id, sequence))
            delete(CappedOrder.placeKey(collection.id, record: record[...]))
            if let document, insertion.entries == nil {
                try write(nil, over: document, record: record, in: collection, of: nil)
            } else {
                delete(record)
                if isRecorded(collection) {
                    add(record: try self.record(from: document, to: nil, by: nil, in: collection, of: nil))
                }
            }
            count(collection, documents: -1, bytes: -size)
        }
        var state = insertion.state
        let entry = CappedOrder.Entry(size: document.byteCount, record: record[...])
        put(CappedOrder.orderKey(collection.id, state.next), entry.encoded[...])
        put(CappedOrder.placeKey(collection.id, record: record[...]), SystemKey.bytes(state.next)[...])
        state.next += 1
        put(CappedOrder.stateKey(collection.id), state.encoded[...])
    }

    /// Where a document is that is to be changed or deleted.
    struct CappedPlace {
        fileprivate var state: CappedOrder.State
        fileprivate var sequence: UInt64
    }

    func place(of record: [UInt8], in collection: CollectionState) throws -> CappedPlace? {
        guard collection.cappedLimits != nil else { return nil }
        return CappedPlace(
            state: try view.cappedState(collection.id),
            sequence: try view.cappedSequence(collection.id, record: record[...]))
    }

    /// Notes that a document has another size. What is too much then goes with the next insertion.
    func resize(
        _ old: Document, to new: Document, record: [UInt8], at place: CappedPlace, of collection: CollectionState
    ) {
        guard old.byteCount != new.byteCount else { return }
        var state = place.state
        state.bytes = state.bytes - UInt64(old.byteCount) + UInt64(new.byteCount)
        let entry = CappedOrder.Entry(size: new.byteCount, record: record[...])
        put(CappedOrder.orderKey(collection.id, place.sequence), entry.encoded[...])
        put(CappedOrder.stateKey(collection.id), state.encoded[...])
    }

    /// Takes a document that was deleted out of the order.
    func forget(_ old: Document, record: [UInt8], at place: CappedPlace, of collection: CollectionState) {
        var state = place.state
        state.count -= 1
        state.bytes -= UInt64(old.byteCount)
        if state.first == place.sequence { state.first += 1 }
        delete(CappedOrder.orderKey(collection.id, place.sequence))
        delete(CappedOrder.placeKey(collection.id, record: record[...]))
        put(CappedOrder.stateKey(collection.id), state.encoded[...])
    }
}

/// The index entries that leave a capped collection with the first `count` of some documents.
struct EvictedEntries: Sendable {
    let documents: [Document?]
    let count: Int
    let changes: IndexChanges
}
