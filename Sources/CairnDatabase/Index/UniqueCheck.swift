import CairnStorage

/// The many values that one document takes or gives up in one unique index.
final class UniqueBulk: Sendable {
    let entries: BulkEntries
    let index: IndexState
    let record: [UInt8]

    init(_ entries: BulkEntries, in index: IndexState, record: [UInt8]) {
        (self.entries, self.index, self.record) = (entries, index, record)
    }

    var values: some Sequence<ArraySlice<UInt8>> { entries.table.entries.lazy.map { self.value(of: $0) } }

    func value(of entry: TipTable.Entry) -> ArraySlice<UInt8> { index.uniquePart(of: entry.key, record: record) }

    func entry(of value: ArraySlice<UInt8>) -> TipTable.Entry? {
        entries.table.cursor(atOrAfter: value).entry.flatMap { ByteOrder.hasPrefix($0.key[...], value) ? $0 : nil }
    }
}

/// Finds, on any thread, those among many unique values that may be taken, locked or changed. It decides nothing: the
/// evaluation checks these suspects as it would the values of a small document.
///
/// - Invariant: a value that is no suspect was free when the journal began, and is in none of the notes that were read.
struct UniqueCheck: Sendable {
    typealias Suspect = (bulk: UniqueBulk, entry: TipTable.Entry)

    /// What the evaluator had when the journal began.
    ///
    /// Safety (`@unchecked Sendable`): the tables are lent, and the holders of locks are only told apart.
    struct State: @unchecked Sendable {
        let engine: Engine
        let tip: Layers
        let applied: TipPosition
        let locks: Locks
        let transaction: OpenTransaction?
        let overlay: Overlay?
    }

    let bulks: [UniqueBulk]
    let journal: ValueJournal
    private let suspectsMax: Int
    private(set) var suspects: [Suspect] = []
    private(set) var notesRead = 0
    /// For each bulk, the values that the write's transaction had not locked.
    private(set) var unlockedCounts: [Int] = []
    /// Whether it has stopped, with more suspects than an evaluation has time for. The invariant does not hold then.
    var isCutShort: Bool { suspects.count > suspectsMax }

    init(_ bulks: [UniqueBulk], in state: State, followedBy journal: ValueJournal, suspectsMax: Int) throws {
        (self.bulks, self.journal, self.suspectsMax) = (bulks, journal, suspectsMax)
        for bulk in bulks { try walk(bulk, in: state) }
    }

    /// Takes in the journal's next notes.
    func reading(_ notes: some Collection<ValueJournal.Note>) -> UniqueCheck {
        var check = self
        check.notesRead += notes.count
        for note in notes {
            switch note {
            case .one(let value): check.suspect(value)
            case .many(let others): for value in others.values { check.suspect(value) }
            }
        }
        return check
    }

    private mutating func suspect(_ value: ArraySlice<UInt8>) {
        for bulk in bulks where !isCutShort {
            if let entry = bulk.entry(of: value) { suspects.append((bulk, entry)) }
        }
    }

    /// Goes through the values and the index side by side.
    private mutating func walk(_ bulk: UniqueBulk, in state: State) throws {
        let view = ReadView(
            engine: state.engine, version: state.overlay?.snapshot, layers: state.overlay?.layers ?? state.tip)
        let prefix = bulk.index.prefix
        let cursor = try view.range(lower: prefix[...], upper: (ByteOrder.successor(ofPrefix: prefix) ?? [])[...])
        var hasKey: Bool?
        func isTaken(_ value: ArraySlice<UInt8>, besides key: [UInt8]) throws -> Bool {
            if hasKey.map({ $0 && cursor.compare(to: value) < 0 }) ?? true {
                try cursor.skip(to: value)
                hasKey = try cursor.next()
            }
            if hasKey == true, cursor.compare(to: key[...]) == 0 { hasKey = try cursor.next() }
            return hasKey == true && ByteOrder.hasPrefix(cursor.key, value)
        }
        var unlocked = 0
        defer { unlockedCounts.append(unlocked) }
        for entry in bulk.entries.table.entries {
            guard !isCutShort else { return }
            let value = bulk.value(of: entry)
            let holder = state.locks.isEmpty ? nil : state.locks[Array(value)]
            if holder == nil || holder !== state.transaction { unlocked += 1 }
            let isContended = try holder.map { $0 !== state.transaction } ?? state.hasChanged(value)
            if try isContended || entry.value != nil && isTaken(value, besides: entry.key) {
                suspects.append((bulk, entry))
            }
        }
    }
}

extension UniqueCheck.State {
    /// Whether the value was written after the transaction's snapshot.
    fileprivate func hasChanged(_ value: ArraySlice<UInt8>) throws -> Bool {
        guard let snapshot = overlay?.snapshot else { return false }
        if tip.hasWrite(to: value, behind: applied) { return true }
        guard snapshot < engine.lastVersion else { return false }
        let upper = ByteOrder.successor(ofPrefix: value)
        let changes = try engine.makeChangeIterator(since: snapshot, lower: value, upper: upper?[...])
        try changes.seekToFirst()
        return changes.isValid || changes.isPaused
    }
}
