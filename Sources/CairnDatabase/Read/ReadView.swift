import CairnBSON
import CairnBase
import CairnProtocol
import CairnStorage

/// What a request sees: the engine at a version, and over it the layers of writes that are not applied.
struct ReadView {
    let engine: Engine
    /// nil: the newest.
    let version: Version?
    /// The tip's, for the evaluation of writes.
    var layers: Layers?
    /// What reads through this view may cost; nil for as much as it takes.
    var limit: ReadLimit?

    /// Whether what it shows stays the same.
    var isFixed: Bool { version != nil && layers == nil }

    /// - Throws: ``ReadLimit/Reached`` when the limit forbids the disk, and the key may be there.
    @inline(__always)
    func get(_ key: ArraySlice<UInt8>) throws -> ArraySlice<UInt8>? {
        if let layers, let found = layers.lookup(key) { return found }
        return try applied(key)
    }

    /// What the engine has under a key, whatever the tip says.
    @inline(__always)
    func applied(_ key: ArraySlice<UInt8>) throws -> ArraySlice<UInt8>? {
        guard let limit, !limit.mayUseDisk else { return try engine.get(key, at: version) }
        guard case .value(let found) = try engine.getCached(key, at: version) else {
            throw ReadLimit.Reached()
        }
        return found
    }

    /// The key of the record that an id key (``KeySpace``) leads to, if there is one; nil where there is known to be
    /// none.
    @inline(__always)
    func recordKey(under idKey: [UInt8]) throws -> [UInt8]? {
        guard KeySpace.isIDEntry(idKey[...]) else { return idKey }
        return try get(idKey[...]).map { KeySpace.recordKey(ofIDEntry: idKey[...], birth: Birth(stored: $0)) }
    }

    /// The document that has an id key, with the key of its record.
    @inline(__always)
    func record(under idKey: [UInt8]) throws -> (key: [UInt8], document: Document)? {
        guard let key = try recordKey(under: idKey), let bytes = try get(key[...]) else { return nil }
        return (key, Document(trusted: bytes))
    }

    /// The keys from `lower` up to, and without, `upper`, in order or in reverse.
    ///
    /// - Parameter passedMax: with more entries of the engine between two keys, the cursor ends early and
    ///   ``RangeCursor/hasGivenUp``.
    func range(
        lower: ArraySlice<UInt8>, upper: ArraySlice<UInt8>, descending: Bool = false, passedMax: Int? = nil
    ) throws -> RangeCursor {
        var options = IteratorOptions()
        options.passedAtOnce = passedMax ?? ReadLimit.passedAtOnce
        if let limit, !limit.mayUseDisk { options.mode = .cacheOnly }
        return RangeCursor(
            iterator: try engine.makeIterator(lower: lower, upper: upper, at: version, options: options),
            tables: layers?.tables ?? [], lower: lower, upper: upper, descending: descending, limit: limit,
            givesUp: passedMax != nil, gaps: layers?.gaps.map { GapWalk($0) })
    }

    /// How far a walk over the records has come at `key`, in slots that lie behind it. Where they are in another order, it is
    /// the share of entries, as far as tables tell without being read.
    ///
    /// - Parameter mode: with `cacheOnly` it is 0 until the tables at both ends of the records are open.
    func slots(of collection: CollectionState, before key: ArraySlice<UInt8>, _ mode: ReadMode) -> Int {
        guard collection.descriptor.layout != .bySlot else {
            return collection.owned.count(below: KeySpace.slot(ofRecord: key))
        }
        let prefix = KeySpace.prefix(collection.id, .records)
        let end = KeySpace.prefix(collection.id, IndexID(1))
        guard let all = try? engine.estimateEntries(from: prefix[...], to: end[...], mode: mode), all > 0,
            let before = try? engine.estimateEntries(from: prefix[...], to: key, mode: mode)
        else { return 0 }
        return collection.owned.count * min(before, all) / all
    }

    /// Whether any key begins with `prefix`.
    func isEmpty(prefix: [UInt8]) throws -> Bool {
        guard let upper = ByteOrder.successor(ofPrefix: prefix) else { return true }
        return try !range(lower: prefix[...], upper: upper[...]).next()
    }

    /// Whether a collection is soon found to have no documents; false where it begins with very many deleted ones.
    func isPlainlyEmpty(_ collection: CollectionID) throws -> Bool {
        let (lower, upper) = (KeySpace.prefix(collection, .records), KeySpace.prefix(collection, IndexID(1)))
        let cursor = try range(lower: lower[...], upper: upper[...], passedMax: ReadLimit.passedOnLoopMax)
        return try !cursor.next() && !cursor.hasGivenUp
    }
}

/// Walks a range of keys through the engine and the generations of a tip at once.
///
/// Where several have a key, the youngest decides; deletions are passed over. A cursor over a tip must not outlive a
/// change of it; one over the engine alone stays valid for as long as it is held.
final class RangeCursor {
    private let iterator: EngineIterator
    private let tables: [TipTable]
    private var places: [TipTable.Cursor] = []
    private let lower: ArraySlice<UInt8>
    private let upper: ArraySlice<UInt8>
    private let descending: Bool
    /// Is told of what is passed over; those who ask for keys count them.
    private let limit: ReadLimit?
    /// Whether a pause of the iterator ends the walk.
    private let givesUp: Bool
    /// True if the walk has ended so, before the end of its range.
    private(set) var hasGivenUp = false
    private var gaps: GapWalk?
    private var isStarted = false
    /// Whether ``iterator`` stands on the current key, so that it has to move on.
    private var iteratorIsCurrent = false

    /// The current key and value, when they are not the engine's.
    private var tipKey: ArraySlice<UInt8> = []
    private var tipValue: ArraySlice<UInt8> = []

    /// What it stands on. Of the engine's, a key is a copy that is made when it is first asked for.
    var key: ArraySlice<UInt8> { iteratorIsCurrent ? iterator.key : tipKey }
    var value: ArraySlice<UInt8> { iteratorIsCurrent ? iterator.value : tipValue }

    /// Negative when the key that it stands on comes before `other`, zero when it is that key.
    func compare(to other: ArraySlice<UInt8>) -> Int {
        iteratorIsCurrent ? iterator.compare(to: other) : ByteOrder.compare(tipKey, other)
    }

    /// Lends the key that it stands on.
    @inline(__always)
    func withKey<Result>(_ body: (RawSpan) -> Result) -> Result {
        if iteratorIsCurrent { return iterator.withEntry { key, _ in body(key) } }
        let key = tipKey
        // Safety: `key` keeps the bytes until the call has returned.
        return unsafe body(key.span.bytes)
    }

    /// Lends the value that it stands on.
    @inline(__always)
    func withValue<Result>(_ body: (RawSpan) -> Result) -> Result {
        if iteratorIsCurrent { return iterator.withEntry { _, value in body(value) } }
        let value = tipValue
        // Safety: `value` keeps the bytes until the call has returned.
        return unsafe body(value.span.bytes)
    }

    init(
        iterator: EngineIterator, tables: [TipTable], lower: ArraySlice<UInt8>, upper: ArraySlice<UInt8>,
        descending: Bool, limit: ReadLimit?, givesUp: Bool, gaps: GapWalk?
    ) {
        self.gaps = gaps
        self.givesUp = givesUp
        self.limit = limit
        self.iterator = iterator
        self.tables = tables
        self.lower = lower
        self.upper = upper
        self.descending = descending
    }

    /// Lets it read the disk from now on.
    func allowDisk() { iterator.allowDisk() }

    /// Moves to the next key that exists.
    ///
    /// - Returns: false at the end; ``key`` and ``value`` mean nothing then.
    func next() throws -> Bool {
        if !isStarted {
            isStarted = true
            if descending { try iterator.seekToLast() } else { try iterator.seekToFirst() }
            places = tables.map { descending ? $0.cursor(before: upper) : $0.cursor(atOrAfter: lower) }
        } else if iteratorIsCurrent {
            if descending { try iterator.previous() } else { try iterator.next() }
            iteratorIsCurrent = false
        }
        return tables.isEmpty ? try takeFromEngine() : try merge()
    }

    /// Whether the engine has another key, once its iterator has ended the move that it began.
    @inline(__always)
    private func engineHasKey() throws -> Bool { try iterator.isValid || finishMove() }

    private func finishMove() throws -> Bool {
        while iterator.isPaused {
            if givesUp {
                hasGivenUp = true
                return false
            }
            try limit?.countPassed()
            try iterator.resume()
        }
        return iterator.isValid
    }

    /// Moves on so that the next key is the first at or after `target` (at or before it, when descending). Only forward
    /// in the cursor's direction.
    func skip(to target: ArraySlice<UInt8>) throws {
        isStarted = true
        iteratorIsCurrent = false
        if descending {
            try iterator.seekForPrev(target)
            places = tables.map { table in
                var place = table.cursor(atOrAfter: target)
                if let entry = place.entry, ByteOrder.compare(entry.key[...], target) == 0 { return place }
                place.previous()
                return place
            }
        } else {
            try iterator.seek(to: target)
            places = tables.map { $0.cursor(atOrAfter: target) }
        }
    }

    @inline(__always)
    private func takeFromEngine() throws -> Bool {
        guard try engineHasKey() else { return false }
        iteratorIsCurrent = true
        return true
    }

    private func merge() throws -> Bool {
        var deletions = 0
        defer { gaps?.endRow() }
        while true {
            var best: ArraySlice<UInt8>?
            var bestTable: Int?
            for index in places.indices {
                guard let entry = entry(at: index) else { continue }
                // Youngest first: a later one replaces only when it is strictly nearer.
                if let best, !isBefore(entry.key[...], best) { continue }
                best = entry.key[...]
                bestTable = index
            }
            if try engineHasKey() {
                let engineKey = iterator.key
                if best.map({ isBefore(engineKey, $0) }) ?? true { return try takeFromEngine() }
            }
            guard !hasGivenUp, let best, let bestTable, let winner = entry(at: bestTable) else { return false }
            if iterator.isValid, ByteOrder.compare(iterator.key, best) == 0 {
                if descending { try iterator.previous() } else { try iterator.next() }
            }
            for index in places.indices {
                if let entry = entry(at: index), ByteOrder.compare(entry.key[...], best) == 0 { step(index) }
            }
            guard let value = winner.value else {
                deletions += 1
                if deletions.isMultiple(of: ReadLimit.passedAtOnce) { try limit?.countPassed() }
                if let end = gaps?.pass(best, forward: !descending) { try skip(to: end[...]) }
                continue
            }
            tipKey = best
            tipValue = value
            return true
        }
    }

    /// The entry where a table's cursor stands, if it is within the range.
    private func entry(at index: Int) -> TipTable.Entry? {
        guard let entry = places[index].entry else { return nil }
        let key = entry.key[...]
        let inside = descending ? ByteOrder.compare(key, lower) >= 0 : ByteOrder.compare(key, upper) < 0
        return inside ? entry : nil
    }

    private func step(_ index: Int) {
        if descending { places[index].previous() } else { places[index].next() }
    }

    private func isBefore(_ left: ArraySlice<UInt8>, _ right: ArraySlice<UInt8>) -> Bool {
        let order = ByteOrder.compare(left, right)
        return descending ? order > 0 : order < 0
    }
}
