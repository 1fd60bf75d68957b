import CairnBSON
import CairnProtocol
import CairnStorage

/// What one group has of a collection that is read.
struct CollectionPart {
    let view: ReadView
    let collection: CollectionState
}

/// The documents that one access path leads to in several groups, in the order in which one group would give them.
///
/// Where index entries lead to them, these are merged, and only documents whose turn comes are looked up.
final class MergedSources {
    /// What documents are merged by: bytes of the index entry, and then of the record's key.
    private struct Place {
        var order: ArraySlice<UInt8> = []
        var record: ArraySlice<UInt8> = []
    }

    private let all: [RecordSource]
    /// Where each of them goes on.
    private var places: [Place]
    /// The numbers of those that have more, the one whose turn it is first.
    private var waiting: [Int] = []
    private var isStarted = false
    /// Of the fields of the index that the query sorts by, up to the last, whether each descends.
    private let fields: [Bool]
    /// Whether entries are compared as wholes: those fields are all that the index has, or a router would merge by
    /// ranks.
    private let isByWholeEntry: Bool
    /// Whether the index is read backwards.
    private let isDescending: Bool

    /// Whether entries are merged, and not documents.
    let isByEntries: Bool
    /// Set where only the first entry of each run counts, of which each group brings its own.
    private let runFields: [Bool]?
    /// What the entries of the run begin with that was chosen from last.
    private var run: [UInt8] = []
    /// Whose entries have come up to now, in order, and how many of their documents were given out.
    private var chosen: [Int] = []
    private var given = 0
    private var expected: Int?
    private var chosenMax = 2
    private static let chosenLimit = 128

    /// The source whose documents are given, when they are given one source after the other.
    private var current: Int?

    /// - Parameter sortedFields: how many of the index's fields the query sorts by, up to the last of them.
    init(_ parts: [CollectionPart], access: Access, covering: Covering?, runs: SkipScan.Runs?, sortedFields: Int) {
        all = parts.map {
            RecordSource(view: $0.view, collection: $0.collection, access: access, covering: covering, runs: runs)
        }
        places = Array(repeating: Place(), count: all.count)
        isByEntries = all.first?.goesByEntries ?? false
        runFields = runs?.choice == .first ? runs?.fields : nil
        let hasBirths = parts.first?.collection.hasBirths == true
        switch access {
        case .index(let index, let bounds, let descending):
            fields =
                index.isClustered ? [] : Array(index.descending.prefix(sortedFields).dropFirst(bounds.mergedFields))
            isByWholeEntry = hasBirths || !index.isClustered && sortedFields == index.descending.count
            isDescending = descending
        case .collection(let descending):
            fields = []
            isByWholeEntry = false
            isDescending = descending
        case .search: (fields, isByWholeEntry, isDescending) = ([], true, false)
        default:
            fields = []
            isByWholeEntry = hasBirths
            isDescending = false
        }
    }

    var keysExamined: Int { all.reduce(0) { $0 + $1.keysExamined } }
    var documentsExamined: Int { all.reduce(0) { $0 + $1.documentsExamined } }

    /// Says how many documents will be asked for of all together.
    func expect(_ count: Int) { expected = count }

    func expectAll(inAnyOrder: Bool) {
        if inAnyOrder { current = 0 }
        chosenMax = Self.chosenLimit
        for source in all { source.expectAll() }
    }

    /// See ``RecordSource/countEntries(most:)``.
    func countEntries(most: Int) throws -> Int { try all.reduce(0) { try $0 + $1.countEntries(most: most - $0) } }

    /// Passes the first entries in their order, without a look at their documents.
    ///
    /// - Returns: how many there were.
    /// - Precondition: it ``isByEntries``, and has given nothing.
    func skipEntries(_ most: Int) throws -> Int {
        try start()
        var count = 0
        while count < most, !waiting.isEmpty {
            try dropFirst()
            count += 1
        }
        return count
    }

    func liftLimit() { for source in all { source.liftLimit() } }

    /// The source that has come to the next document; nil when there is none.
    func next() throws -> RecordSource? {
        while let number = current {
            guard number < all.count else { return nil }
            if try all[number].next() { return all[number] }
            current = number + 1
        }
        guard isByEntries else {
            if isStarted, !waiting.isEmpty { try advance() } else { try start() }
            return waiting.first.map { all[$0] }
        }
        if given == chosen.count { try choose() }
        guard given < chosen.count else { return nil }
        given += 1
        let source = all[chosen[given - 1]]
        try source.moveToEntry()
        return source
    }

    /// As of one source, where they come one after the other; none where they are merged.
    func takeFound(_ count: Int, to documents: inout [Document]) throws {
        if let current, current < all.count { try all[current].takeFound(count, to: &documents) }
    }

    /// Finds out whose entries come next, and looks up their documents.
    private func choose() throws {
        chosen.removeAll(keepingCapacity: true)
        given = 0
        for source in all { source.forgetEntries() }
        try start()
        chosenMax = min(chosenMax * 2, Self.chosenLimit)
        let wanted = expected.map { min($0, Self.chosenLimit) } ?? chosenMax
        let count = max(1, min(wanted, all[0].view.limit?.documentsLeft ?? .max))
        expected = expected.map { max(0, $0 - count) }
        var counts = Array(repeating: 0, count: all.count)
        while let first = waiting.first, chosen.count < count {
            guard try beginsRun(all[first].lastEntry) else {
                try dropFirst()
                continue
            }
            chosen.append(first)
            counts[first] += 1
            try advance()
        }
        for (number, count) in counts.enumerated() where count > 0 { try all[number].lookUpEntries(count) }
    }

    private func beginsRun(_ entry: @autoclosure () -> ArraySlice<UInt8>) throws -> Bool {
        guard let runFields else { return true }
        let values = entry().dropFirst(KeySpace.prefixBytes)
        if !run.isEmpty, ByteOrder.hasPrefix(values, run[...]) { return false }
        guard let end = StoredValue.end(ofValuesIn: values, descending: runFields) else {
            throw DatabaseError(.corruption, "an index entry does not decode")
        }
        run = Array(values[..<end])
        return true
    }

    /// Passes the entry whose turn it is.
    private func dropFirst() throws {
        places[waiting[0]] = Place()
        all[waiting[0]].dropEntry()
        try advance()
    }

    // MARK: - Merging

    private func start() throws {
        guard !isStarted else { return }
        isStarted = true
        for number in all.indices where try move(number) {
            waiting.append(number)
            var place = waiting.count - 1
            while place > 0, isBefore(waiting[place], waiting[place - 1]) {
                waiting.swapAt(place, place - 1)
                place -= 1
            }
        }
    }

    /// Moves the first of those that wait on, and to its new place among them.
    private func advance() throws {
        guard try move(waiting[0]) else {
            waiting.removeFirst()
            return
        }
        var place = 0
        while place + 1 < waiting.count, isBefore(waiting[place + 1], waiting[place]) {
            waiting.swapAt(place, place + 1)
            place += 1
        }
    }

    /// Moves a source to its next entry or document; false when there is none.
    private func move(_ number: Int) throws -> Bool {
        let source = all[number]
        // The source reuses the memory that its place is in, if nobody else refers to it.
        places[number] = Place()
        guard try isByEntries ? source.takeEntry() : source.next() else { return false }
        if !isByWholeEntry {
            let record = isByEntries ? source.lastRecord : source.recordKey
            places[number].record = record.dropFirst(KeySpace.prefixBytes)
            if fields.isEmpty { return true }
        }
        let values = source.order(of: isByEntries ? source.lastEntry : source.entry)
        if isByWholeEntry {
            places[number].order = values
            return true
        }
        guard let end = StoredValue.end(ofValuesIn: values, descending: fields) else {
            throw DatabaseError(.corruption, "an index entry does not decode")
        }
        places[number].order = values[..<end]
        return true
    }

    private func isBefore(_ left: Int, _ right: Int) -> Bool {
        var order = ByteOrder.compare(places[left].order, places[right].order)
        if order == 0 { order = ByteOrder.compare(places[left].record, places[right].record) }
        return isDescending ? order > 0 : order < 0
    }
}
