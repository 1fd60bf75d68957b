import Synchronization

/// A memtable over an ``OrderedTree``.
///
/// A short lock guards the tree while it grows: one thread writes, and the threads of queries read. A frozen memtable
/// is read without it.
///
/// Safety (`@unchecked Sendable`): `tree` and `ranges` are touched under `lock` until `isFrozen`, and only read after.
final class TreeMemtable: Memtable, @unchecked Sendable {
    private let lock = Monitor(())
    /// The tree's count of changes, for iterators that have not the lock.
    fileprivate let changes = Atomic(0)
    private let isFrozen = Atomic<Bool>(false)
    private var tree: OrderedTree
    private var ranges: [RangeTombstone] = []
    private var rangeBytes = 0
    /// Of the batches whose long values it shares.
    private var sharedBytes = 0
    /// ``byteCount``. Each write asks for it twice, and would wait for readers each time.
    private let usedBytes = Atomic(0)
    /// An engine that is only read has an empty memtable, whose lock its readers need not take.
    private let hasEntries = Atomic(false)
    private var fragments: RangeTombstones?
    private let hasRanges = Atomic<Bool>(false)
    private let lentValues = LentValues()

    init(reserve: ChunkReserve? = nil) {
        tree = OrderedTree(reserve: reserve)
        publish()
    }

    /// With the operations of a batch that has no range deletions. Nobody else knows it yet, so no lock is taken.
    init(mostlyAscending parts: [PiecedBatch.Part], version: UInt64, over first: consuming OrderedTree = OrderedTree())
    {
        tree = first
        for part in parts {
            switch part {
            case .operations(let batch): tree.insert(mostlyAscending: batch, version: version)
            case .put(let key, let value):
                lentValues.keep(value)
                sharedBytes += value.count
                key[...].withBorrowedBytes { key in
                    // Safety: `lentValues` holds the value's array, which neither moves nor changes while it is shared.
                    value.withBorrowedBytes { tree.insert(key, pointingTo: $0, version: version) }
                }
            }
        }
        publish()
    }

    /// To be called under the lock after each change.
    @inline(__always)
    private func publish() {
        usedBytes.store(tree.arena.usedBytes + rangeBytes + sharedBytes, ordering: .relaxed)
        hasEntries.store(tree.count > 0, ordering: .releasing)
        changes.store(tree.changes, ordering: .releasing)
    }

    @inline(__always)
    fileprivate func guarded<Result>(_ body: () -> Result) -> Result {
        if isFrozen.load(ordering: .acquiring) { return body() }
        var result: Result?
        lock.withLock { _ in result = body() }
        return result!
    }

    func insert(_ kind: EntryKind, _ key: BorrowedBytes, _ value: BorrowedBytes, version: UInt64) {
        lock.withLock { _ in
            precondition(!isFrozen.load(ordering: .relaxed), "insert into a frozen memtable")
            tree.insert(kind, key, value, version: version)
            publish()
        }
    }

    func prepare(for batch: WriteBatch, version: UInt64) {
        // A long batch mostly stays in a few places, which its first keys bring into the processor's cache.
        guard (3...32).contains(batch.count) else { return }
        lock.withLock { _ in tree.prefetchPlaces(of: batch, version: version) }
    }

    func insert(sharing batch: WriteBatch, version: UInt64) {
        batch.forEach { operation in
            if case .put(_, let value) = operation, value.count >= WriteBatch.longValueBytes { lentValues.keep(value) }
        }
        lock.withLock { _ in
            sharedBytes += batch.byteCount
            publish()
        }
        batch.forEachBorrowed { _, kind, key, value in
            guard value.count >= WriteBatch.longValueBytes else { return insert(kind, key, value, version: version) }
            lock.withLock { _ in
                precondition(!isFrozen.load(ordering: .relaxed), "insert into a frozen memtable")
                // Safety: `lentValues` holds the batch's array, which neither moves nor changes while it is shared.
                tree.insert(key, pointingTo: value, version: version)
                publish()
            }
        }
    }

    func insert(_ tombstone: RangeTombstone) {
        lock.withLock { _ in
            precondition(!isFrozen.load(ordering: .relaxed), "insert into a frozen memtable")
            ranges.append(tombstone)
            rangeBytes += tombstone.from.count + tombstone.to.count + 64
            if fragments?.insertDisjoint(tombstone) == false { fragments = nil }
            hasRanges.store(true, ordering: .releasing)
            publish()
        }
    }

    func find(_ key: BorrowedBytes, at version: UInt64) -> (entry: FoundEntry?, deletedAt: UInt64) {
        guard hasEntries.load(ordering: .acquiring) else { return (nil, deletedAt(key, version)) }
        var found: TreeEntry?
        guarded {
            if let position = tree.lowerBound(key, version), position.node.mayHave(key, at: position.slot) {
                let entry = position.node.entry(at: position.slot)
                if entry.key.isEqual(to: key) { found = entry }
            }
        }
        return (found.map { copy(of: $0) }, deletedAt(key, version))
    }

    func find(_ keys: [BorrowedBytes], at version: UInt64) -> [(entry: FoundEntry?, deletedAt: UInt64)] {
        var entries: [TreeEntry?] = []
        guarded { entries = tree.lowerBounds(keys, version) }
        return zip(keys, entries).map { key, entry in
            let found = entry.flatMap { $0.key.isEqual(to: key) ? copy(of: $0) : nil }
            return (found, deletedAt(key, version))
        }
    }

    private func deletedAt(_ key: BorrowedBytes, _ version: UInt64) -> UInt64 {
        hasRanges.load(ordering: .acquiring) ? rangeTombstones.newest(over: key, at: version) : 0
    }

    /// An entry's bytes never change, so they may be copied outside the lock.
    private func copy(of entry: TreeEntry) -> FoundEntry {
        FoundEntry(version: entry.version, value: entry.kind == .put ? copy(of: entry.value) : nil)
    }

    @inline(__always)
    fileprivate func copy(of value: BorrowedBytes) -> ArraySlice<UInt8> {
        value.count < LentValues.byteCount ? value.copied()[...] : lentValues.copy(of: value)
    }

    func makeIterator() -> InternalIterator { TreeMemtableIterator(self) }

    func estimateEntries(before key: BorrowedBytes) -> Double { guarded { tree.estimateEntries(before: key) } }

    var separators: [[UInt8]] { guarded { tree.separators } }

    var hasRangeTombstones: Bool { hasRanges.load(ordering: .acquiring) }

    var rangeTombstones: RangeTombstones {
        guard hasRanges.load(ordering: .acquiring) else { return .empty }
        var result = RangeTombstones.empty
        lock.withLock { _ in
            if fragments == nil { fragments = RangeTombstones(ranges) }
            result = fragments!
        }
        return result
    }

    func freeze() { lock.withLock { _ in isFrozen.store(true, ordering: .releasing) } }

    var byteCount: Int { usedBytes.load(ordering: .relaxed) }
    var reservedBytes: Int { guarded { tree.arena.reservedBytes + sharedBytes } }
    var entryCount: Int { guarded { tree.count } }

    func checkInvariants() { guarded { tree.checkInvariants() } }

    // MARK: - For the iterator

    fileprivate func end(last: Bool, seenChanges: inout Int) -> (OrderedTree.Position, TreeEntry)? {
        var result: OrderedTree.Position?
        var entry: TreeEntry?
        guarded {
            result = last ? tree.last() : tree.first()
            seenChanges = tree.changes
            entry = result.map { $0.node.entry(at: $0.slot) }
        }
        guard let result, let entry else { return nil }
        return (result, entry)
    }

    /// The neighbour of `entry`, whose place is found again if the tree has changed since the iterator stood there.
    fileprivate func step(
        forward: Bool, from position: OrderedTree.Position, entry: TreeEntry, seenChanges: inout Int
    ) -> (OrderedTree.Position, TreeEntry)? {
        var result: OrderedTree.Position?
        var next: TreeEntry?
        guarded {
            var here = position
            if tree.changes != seenChanges {
                here = tree.lowerBound(entry.key, entry.version)!
                seenChanges = tree.changes
            }
            result = forward ? tree.after(here) : tree.before(here)
            next = result.map { $0.node.entry(at: $0.slot) }
        }
        guard let result, let next else { return nil }
        return (result, next)
    }

    /// Up to `count` entries behind a position, the nearest last; none if the tree has changed.
    fileprivate func readAhead(
        _ count: Int, from position: OrderedTree.Position, seenChanges: Int,
        into ahead: inout [(OrderedTree.Position, TreeEntry)]
    ) {
        ahead.reserveCapacity(count)
        guarded {
            guard tree.changes == seenChanges else { return }
            var here = position
            while ahead.count < count, let next = tree.after(here) {
                ahead.append((next, next.node.entry(at: next.slot)))
                here = next
            }
        }
        ahead.reverse()
    }

    fileprivate func seek(
        _ key: BorrowedBytes, _ version: UInt64, seenChanges: inout Int
    ) -> (OrderedTree.Position, TreeEntry)? {
        var result: OrderedTree.Position?
        var entry: TreeEntry?
        guarded {
            result = tree.lowerBound(key, version)
            seenChanges = tree.changes
            entry = result.map { $0.node.entry(at: $0.slot) }
        }
        guard let result, let entry else { return nil }
        return (result, entry)
    }
}

/// Walks a memtable that may be growing: it remembers its entry, which never moves, and finds its place again by it.
///
/// A long walk takes many entries each time that it has the lock. Otherwise it would have the lock for much of its
/// time, and whenever its thread lost the processor then, the loop that writes would wait.
private final class TreeMemtableIterator: InternalIterator {
    private let memtable: TreeMemtable
    private var position: OrderedTree.Position?
    private var entry: TreeEntry?
    private var seenChanges = 0
    /// What follows, the nearest last; good for as long as the tree does not change.
    private var ahead: [(OrderedTree.Position, TreeEntry)] = []
    /// Steps forward since the last other move or change. It reads no further ahead than it has come.
    private var stretch = 0
    private static let aheadCounts = 16...256

    init(_ memtable: TreeMemtable) { self.memtable = memtable }

    // Safe: a value is asked for only where the iterator is valid, and `show` makes it that together with the entry.
    override func value() -> ArraySlice<UInt8> { memtable.copy(of: entry!.value) }

    override func seekToFirst() { jump(to: memtable.end(last: false, seenChanges: &seenChanges)) }
    override func seekToLast() { jump(to: memtable.end(last: true, seenChanges: &seenChanges)) }
    override func seek(to key: BorrowedBytes, _ version: UInt64) {
        jump(to: memtable.seek(key, version, seenChanges: &seenChanges))
    }
    override func next() {
        if memtable.changes.load(ordering: .acquiring) != seenChanges { forgetAhead() }
        stretch &+= 1
        if ahead.isEmpty, stretch >= Self.aheadCounts.lowerBound {
            let count = min(stretch, Self.aheadCounts.upperBound)
            // Safe: only a valid iterator is moved, and that has a position.
            memtable.readAhead(count, from: position!, seenChanges: seenChanges, into: &ahead)
        }
        if let next = ahead.popLast() { return show(next) }
        show(memtable.step(forward: true, from: position!, entry: entry!, seenChanges: &seenChanges))
    }
    override func previous() {
        // Safe: only a valid iterator is moved, and `show` makes it that together with position and entry.
        jump(to: memtable.step(forward: false, from: position!, entry: entry!, seenChanges: &seenChanges))
    }

    private func jump(to place: (position: OrderedTree.Position, entry: TreeEntry)?) {
        forgetAhead()
        show(place)
    }

    private func forgetAhead() {
        stretch = 0
        if !ahead.isEmpty { ahead.removeAll(keepingCapacity: true) }
    }

    @inline(__always)
    private func show(_ place: (position: OrderedTree.Position, entry: TreeEntry)?) {
        guard let place else {
            isValid = false
            return
        }
        position = place.position
        entry = place.entry
        isValid = true
        key = place.entry.key
        version = place.entry.version
        kind = place.entry.kind
        lentValue = place.entry.value
    }
}
