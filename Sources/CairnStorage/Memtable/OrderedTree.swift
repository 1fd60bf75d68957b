import CPrefetch
import Glibc

/// One key's value at one version, in an arena: a header of 17 bytes, the key, and the value or its address.
@safe
struct TreeEntry {
    static let headerBytes = 17
    /// In a value's length: the value lies outside the arena.
    static let isOutside = 1 << 31

    let address: UnsafeMutableRawPointer

    @inline(__always)
    init(_ address: UnsafeMutableRawPointer) { unsafe self.address = address }

    var keyCount: Int { @inline(__always) get { Int(unsafe address.load(as: UInt32.self)) } }
    var version: UInt64 { @inline(__always) get { unsafe address.load(fromByteOffset: 8, as: UInt64.self) } }
    var kind: EntryKind {
        @inline(__always) get { EntryKind(rawValue: unsafe address.load(fromByteOffset: 16, as: UInt8.self))! }
    }
    var key: BorrowedBytes {
        @inline(__always) get {
            unsafe BorrowedBytes(base: UnsafeRawPointer(address + Self.headerBytes), count: keyCount)
        }
    }
    var value: BorrowedBytes {
        @inline(__always) get {
            let count = Int(unsafe address.load(fromByteOffset: 4, as: UInt32.self))
            let place = unsafe UnsafeRawPointer(address + Self.headerBytes + keyCount)
            if count < Self.isOutside { return unsafe BorrowedBytes(base: place, count: count) }
            return unsafe BorrowedBytes(
                base: place.loadUnaligned(as: UnsafeRawPointer.self), count: count &- Self.isOutside)
        }
    }

    /// Has the processor fetch the header and the beginning of the key.
    @inline(__always)
    func prefetch() {
        unsafe cairn_prefetch(address)
        unsafe cairn_prefetch(address + 40)
    }

    /// Key order, and within a key the newest version first.
    @inline(__always)
    func compare(_ key: BorrowedBytes, _ version: UInt64) -> Int {
        let order = self.key.compare(key)
        if order != 0 { return order }
        return self.version == version ? 0 : (self.version > version ? -1 : 1)
    }
}

/// A B+-tree of 64-way nodes over arena memory: keys ascending, versions of a key descending. Nothing is ever removed.
///
/// A node keeps eight bytes of every key in an array of its own, so that most searches touch no key. Keys of one collection
/// share a long beginning (collection, index, slot), and eight bytes of it would tell nothing apart; so a node also knows
/// what all of its keys share, up to 24 bytes, and takes the eight bytes behind it. The shared part is chosen anew whenever
/// a node is split and cut short when a key arrives that does not share it.
///
/// One thread at a time may touch the tree. A cursor stays valid while ``changes`` stays the same.
@safe
struct OrderedTree: ~Copyable {
    private(set) var arena: Arena
    private var root: TreeNode?
    private(set) var count = 0
    /// Increases when entries move inside nodes or new ones appear.
    private(set) var changes = 0

    struct Position {
        var node: TreeNode
        var slot: Int
    }

    init(reserve: ChunkReserve? = nil) {
        arena = Arena(reserve: reserve)
    }

    // MARK: - Insertion

    /// Adds an entry, or gives a new value to the one of the same key and version.
    @inline(__always)
    mutating func insert(_ kind: EntryKind, _ key: BorrowedBytes, _ value: BorrowedBytes, version: UInt64) {
        insert(makeEntry(kind, key, value, version), key, version)
    }

    /// The same for a value that stays where it is. The caller keeps it there for as long as the tree lives.
    mutating func insert(_ key: BorrowedBytes, pointingTo value: BorrowedBytes, version: UInt64) {
        let entry = unsafe withUnsafeBytes(of: value.base) { makeEntry(.put, key, unsafe BorrowedBytes($0), version) }
        unsafe entry.address.storeBytes(of: UInt32(value.count + TreeEntry.isOutside), toByteOffset: 4, as: UInt32.self)
        insert(entry, key, version)
    }

    /// Adds the operations of a batch without range deletions. A key that belongs right behind the one before it needs
    /// no search; any other costs two.
    mutating func insert(mostlyAscending batch: WriteBatch, version: UInt64) {
        var last: Position?
        batch.forEachBorrowed { _, kind, key, value in
            let entry = makeEntry(kind, key, value, version)
            guard let place = last, fits(key, version, behind: place) else {
                insert(entry, key, version)
                last = lowerBound(key, version)
                return
            }
            place.node.insertSlot(entry, at: place.slot &+ 1)
            last = Position(node: place.node, slot: place.slot &+ 1)
            count &+= 1
            changes &+= 1
        }
    }

    /// The first entry of the next leaf is also its separator, so whatever is below it belongs into this one.
    @inline(__always)
    private func fits(_ key: BorrowedBytes, _ version: UInt64, behind place: Position) -> Bool {
        place.node.count < TreeNode.slotsMax && place.node.entry(at: place.slot).compare(key, version) < 0
            && after(place).map { $0.node.entry(at: $0.slot).compare(key, version) > 0 } ?? true
    }

    @inline(__always)
    private mutating func insert(_ entry: TreeEntry, _ key: BorrowedBytes, _ version: UInt64) {
        if root == nil {
            root = TreeNode.make(level: 0, in: &arena)
        }
        let node = root!
        if let split = insert(entry, key, version, into: node) {
            let top = TreeNode.make(level: node.level + 1, in: &arena)
            top.setChild(node, at: 0)
            top.insertSlot(split.separator, at: 0)
            top.setChild(split.right, at: 1)
            root = top
        }
        changes &+= 1
    }

    private mutating func makeEntry(
        _ kind: EntryKind, _ key: BorrowedBytes, _ value: BorrowedBytes, _ version: UInt64
    ) -> TreeEntry {
        let address = unsafe arena.allocate(TreeEntry.headerBytes &+ key.count &+ value.count)
        unsafe address.storeBytes(of: UInt32(truncatingIfNeeded: key.count), as: UInt32.self)
        unsafe address.storeBytes(of: UInt32(truncatingIfNeeded: value.count), toByteOffset: 4, as: UInt32.self)
        unsafe address.storeBytes(of: version, toByteOffset: 8, as: UInt64.self)
        unsafe address.storeBytes(of: kind.rawValue, toByteOffset: 16, as: UInt8.self)
        unsafe memcpy(address + TreeEntry.headerBytes, key.base, key.count)
        unsafe memcpy(address + TreeEntry.headerBytes + key.count, value.base, value.count)
        return unsafe TreeEntry(address)
    }

    /// Gives all entries another version. They must have had one and the same, and nobody may be reading.
    mutating func stamp(_ version: UInt64) {
        var nodes = root.map { [$0] } ?? []
        while let node = nodes.popLast() {
            // Separators too: one may be an entry that was replaced in its leaf.
            for slot in 0..<node.count {
                // Safety: the entry lies in this tree's arena, and has its version where `makeEntry` put it.
                unsafe node.entry(at: slot).address.storeBytes(of: version, toByteOffset: 8, as: UInt64.self)
            }
            if node.level > 0 { nodes += (0...node.count).reversed().map { node.child(at: $0) } }
        }
    }

    private struct Split {
        var separator: TreeEntry
        var right: TreeNode
    }

    private mutating func insert(
        _ entry: TreeEntry, _ key: BorrowedBytes, _ version: UInt64, into node: TreeNode
    ) -> Split? {
        let found = node.search(key, version)
        if node.level == 0 {
            if found.isEqual {
                node.setEntry(entry, at: found.slot)
                return nil
            }
            count &+= 1
            return insertSlot(entry, child: nil, at: found.slot, in: node)
        }
        let slot = found.isEqual ? found.slot &+ 1 : found.slot
        if node.level == 1 { node.child(at: slot).prefetchLeaf() }
        guard let split = insert(entry, key, version, into: node.child(at: slot)) else { return nil }
        return insertSlot(split.separator, child: split.right, at: slot, in: node)
    }

    private mutating func insertSlot(
        _ entry: TreeEntry, child: TreeNode?, at slot: Int, in node: TreeNode
    ) -> Split? {
        if node.count < TreeNode.slotsMax {
            node.insertSlot(entry, at: slot)
            if let child { node.setChild(child, at: slot &+ 1) }
            return nil
        }
        let right = TreeNode.make(level: node.level, in: &arena)
        if node.level == 0 {
            right.linkAfter(node)
            // Keys that arrive in order leave full nodes behind, also where other keys come after them: each collection
            // and each index has its own place in the tree, and its keys grow there.
            let isInOrder = node.isFilledInOrder(at: slot)
            if slot == node.count, isInOrder || right.next == nil {
                right.insertSlot(entry, at: 0)
                return Split(separator: entry, right: right)
            }
            let half = TreeNode.slotsMax / 2
            let middle = isInOrder ? max(1, slot) : half
            // A few that stay behind the growing keys go along with these, or each split would leave them a node.
            let goesRight = isInOrder ? slot > half : slot > middle
            node.moveSlots(from: middle, to: right)
            if goesRight { right.insertSlot(entry, at: slot - middle) } else { node.insertSlot(entry, at: slot) }
            return Split(separator: right.entry(at: 0), right: right)
        }
        // The middle separator of an inner node goes up.
        let middle = TreeNode.slotsMax / 2
        let separator = node.entry(at: middle)
        node.moveSlots(from: middle, to: right)
        right.removeFirstSlot()
        let target = slot <= middle ? node : right
        let targetSlot = slot <= middle ? slot : slot - middle - 1
        target.insertSlot(entry, at: targetSlot)
        target.setChild(child!, at: targetSlot + 1)
        return Split(separator: separator, right: right)
    }

    // MARK: - Search

    /// The first entry at or after `key` at `version`: the newest one of the key that is not newer, if there is one.
    @inline(__always)
    func lowerBound(_ key: BorrowedBytes, _ version: UInt64) -> Position? {
        guard var node = root else { return nil }
        while node.level > 0 {
            let found = node.search(key, version)
            node = node.child(at: found.isEqual ? found.slot &+ 1 : found.slot)
            node.prefetchPrefixes()
        }
        return normalized(Position(node: node, slot: node.search(key, version).slot))
    }

    /// The entries that ``lowerBound(_:_:)`` gives for each key.
    ///
    /// All searches go down a level before the first goes down the next, so that they wait for memory together.
    func lowerBounds(_ keys: [BorrowedBytes], _ version: UInt64) -> [TreeEntry?] {
        var entries = [TreeEntry?](repeating: nil, count: keys.count)
        guard let root else { return entries }
        var nodes = [TreeNode](repeating: root, count: keys.count)
        for _ in 0..<root.level {
            for index in keys.indices {
                let found = nodes[index].search(keys[index], version)
                let child = nodes[index].child(at: found.isEqual ? found.slot &+ 1 : found.slot)
                child.prefetch()
                nodes[index] = child
            }
        }
        for index in keys.indices {
            let slot = nodes[index].search(keys[index], version).slot
            guard let place = normalized(Position(node: nodes[index], slot: slot)) else { continue }
            let entry = place.node.entry(at: place.slot)
            entry.prefetch()
            entries[index] = entry
        }
        return entries
    }

    /// Has the processor fetch what the insertions of a batch will look at, level by level and for all keys together.
    func prefetchPlaces(of batch: WriteBatch, version: UInt64) {
        guard let root, root.level > 0 else { return }
        var nodes = [TreeNode](repeating: root, count: batch.count)
        for _ in 0..<root.level {
            batch.forEachBorrowed { index, _, key, _ in
                let found = nodes[index].search(key, version)
                nodes[index] = nodes[index].child(at: found.isEqual ? found.slot &+ 1 : found.slot)
                nodes[index].prefetchLeaf()
            }
            batch.forEachBorrowed { index, _, key, _ in nodes[index].prefetchEntry(near: key) }
        }
    }

    /// About how many entries come before `key`, as if the nodes of a level were equally full. What two keys of one leaf have
    /// between them is off by how full that leaf is, a factor of two mostly, not by the size of the tree.
    func estimateEntries(before key: BorrowedBytes) -> Double {
        guard var node = root else { return 0 }
        var before = 0.0
        var share = Double(count)
        while true {
            let found = node.search(key, .max)
            guard node.level > 0 else { return before + share * Double(found.slot) / Double(max(node.count, 1)) }
            let slot = found.isEqual ? found.slot &+ 1 : found.slot
            share /= Double(node.count &+ 1)
            before += share * Double(slot)
            node = node.child(at: slot)
        }
    }

    /// The keys of the highest level that has some dozens, ascending; all, where no level has.
    var separators: [[UInt8]] {
        guard let root else { return [] }
        var nodes = [root]
        while nodes[0].level > 0, nodes.reduce(0, { $0 + $1.count }) < TreeNode.slotsMax / 2 {
            nodes = nodes.flatMap { node in (0...node.count).map { node.child(at: $0) } }
        }
        return nodes.flatMap { node in (0..<node.count).map { node.entry(at: $0).key.copied() } }
    }

    func first() -> Position? {
        guard var node = root else { return nil }
        while node.level > 0 { node = node.child(at: 0) }
        return Position(node: node, slot: 0)
    }

    func last() -> Position? {
        guard var node = root else { return nil }
        while node.level > 0 { node = node.child(at: node.count) }
        return Position(node: node, slot: node.count - 1)
    }

    @inline(__always)
    func after(_ position: Position) -> Position? {
        normalized(Position(node: position.node, slot: position.slot &+ 1))
    }

    func before(_ position: Position) -> Position? {
        if position.slot > 0 { return Position(node: position.node, slot: position.slot - 1) }
        guard let node = position.node.previous else { return nil }
        return Position(node: node, slot: node.count - 1)
    }

    @inline(__always)
    private func normalized(_ position: Position) -> Position? {
        if position.slot < position.node.count { return position }
        guard let next = position.node.next else { return nil }
        return Position(node: next, slot: 0)
    }

    /// Traps unless every node is in order. O(entries).
    func checkInvariants() {
        var position = first()
        var previous: TreeEntry?
        var seen = 0
        while let here = position {
            let entry = here.node.entry(at: here.slot)
            if let previous {
                precondition(
                    previous.compare(entry.key, entry.version) < 0, "entries \(seen - 1) and \(seen) out of order")
            }
            precondition(
                here.node.prefix(at: here.slot) == entry.key.prefix64(at: here.node.sharedCount),
                "stale prefix at \(seen)")
            previous = entry
            seen += 1
            position = after(here)
        }
        precondition(seen == count, "\(seen) entries reached of \(count)")
    }
}

/// A node in the arena: a header with the shared beginning of its keys, eight bytes behind it for each key, the entries,
/// and in an inner node the children, one more than entries. Entry `i` of an inner node is the least of child `i + 1`.
@safe
struct TreeNode {
    static let slotsMax = 64
    static let sharedBytesMax = 24

    private static let sharedOffset = 8
    private static let nextOffset = 32
    private static let previousOffset = 40
    private static let prefixesOffset = 64
    private static let entriesOffset = prefixesOffset + 8 * slotsMax
    private static let childrenOffset = entriesOffset + 8 * slotsMax
    private static let leafBytes = childrenOffset
    private static let innerBytes = childrenOffset + 8 * (slotsMax + 1)

    private let address: UnsafeMutableRawPointer

    @inline(__always)
    private init(_ address: UnsafeMutableRawPointer) { unsafe self.address = address }

    static func make(level: Int, in arena: inout Arena) -> TreeNode {
        let bytes = level == 0 ? leafBytes : innerBytes
        let address = unsafe arena.allocate(bytes)
        unsafe memset(address, 0, prefixesOffset)
        unsafe address.storeBytes(of: UInt8(level), toByteOffset: 2, as: UInt8.self)
        return unsafe TreeNode(address)
    }

    var count: Int {
        @inline(__always) get { Int(unsafe address.load(as: UInt16.self)) }
        nonmutating set { unsafe address.storeBytes(of: UInt16(newValue), as: UInt16.self) }
    }

    /// Has the processor fetch what a search begins with.
    @inline(__always)
    func prefetch() {
        unsafe cairn_prefetch(address)
        // The middle of the keys' eight bytes, and of their halves.
        unsafe cairn_prefetch(address + Self.prefixesOffset + 8 * 15)
        unsafe cairn_prefetch(address + Self.prefixesOffset + 8 * 31)
        unsafe cairn_prefetch(address + Self.prefixesOffset + 8 * 47)
    }

    /// 0 in a leaf.
    var level: Int { @inline(__always) get { Int(unsafe address.load(fromByteOffset: 2, as: UInt8.self)) } }

    var sharedCount: Int {
        @inline(__always) get { Int(unsafe address.load(fromByteOffset: 3, as: UInt8.self)) }
        nonmutating set { unsafe address.storeBytes(of: UInt8(newValue), toByteOffset: 3, as: UInt8.self) }
    }

    /// Of a leaf: where the last entry came in, and how many have come in near the one before, one after the other.
    private var lastSlot: Int {
        get { Int(unsafe address.load(fromByteOffset: 4, as: UInt8.self)) }
        nonmutating set { unsafe address.storeBytes(of: UInt8(newValue), toByteOffset: 4, as: UInt8.self) }
    }

    private var neighbourCount: Int {
        get { Int(unsafe address.load(fromByteOffset: 5, as: UInt8.self)) }
        nonmutating set { unsafe address.storeBytes(of: UInt8(newValue), toByteOffset: 5, as: UInt8.self) }
    }

    /// Several clients' keys are in order but for a few places.
    private static let neighbourDistance = 4

    private func isNearLast(_ slot: Int) -> Bool { abs(slot - lastSlot) <= Self.neighbourDistance }

    /// Whether the entries of a leaf come in one beside the other, and one at `slot` does so too. Those that come in
    /// anywhere look like that once in a million times.
    func isFilledInOrder(at slot: Int) -> Bool { neighbourCount >= 8 && isNearLast(slot) }

    private var shared: BorrowedBytes {
        @inline(__always) get {
            unsafe BorrowedBytes(base: UnsafeRawPointer(address + Self.sharedOffset), count: sharedCount)
        }
    }

    var next: TreeNode? { @inline(__always) get { link(Self.nextOffset) } }
    var previous: TreeNode? { link(Self.previousOffset) }

    @inline(__always)
    private func link(_ offset: Int) -> TreeNode? {
        unsafe address.load(fromByteOffset: offset, as: UnsafeMutableRawPointer?.self).map { unsafe TreeNode($0) }
    }

    func linkAfter(_ left: TreeNode) {
        let following = left.next
        unsafe address.storeBytes(
            of: following?.address, toByteOffset: Self.nextOffset, as: UnsafeMutableRawPointer?.self)
        unsafe address.storeBytes(
            of: left.address, toByteOffset: Self.previousOffset, as: UnsafeMutableRawPointer?.self)
        unsafe left.address.storeBytes(of: address, toByteOffset: Self.nextOffset, as: UnsafeMutableRawPointer?.self)
        if let following {
            unsafe following.address.storeBytes(
                of: address, toByteOffset: Self.previousOffset, as: UnsafeMutableRawPointer?.self)
        }
    }

    // Safety of the accessors below: slots come from `search` and from loops over `count`, which never exceeds `slotsMax`.

    @inline(__always)
    func prefix(at slot: Int) -> UInt64 {
        unsafe address.load(fromByteOffset: Self.prefixesOffset &+ 8 &* slot, as: UInt64.self)
    }

    @inline(__always)
    private func setPrefix(_ prefix: UInt64, at slot: Int) {
        unsafe address.storeBytes(of: prefix, toByteOffset: Self.prefixesOffset &+ 8 &* slot, as: UInt64.self)
    }

    @inline(__always)
    func entry(at slot: Int) -> TreeEntry {
        unsafe TreeEntry(
            address.load(fromByteOffset: Self.entriesOffset &+ 8 &* slot, as: UnsafeMutableRawPointer.self))
    }

    @inline(__always)
    func setEntry(_ entry: TreeEntry, at slot: Int) {
        unsafe address.storeBytes(
            of: entry.address, toByteOffset: Self.entriesOffset &+ 8 &* slot, as: UnsafeMutableRawPointer.self)
    }

    @inline(__always)
    func child(at slot: Int) -> TreeNode {
        unsafe TreeNode(
            address.load(fromByteOffset: Self.childrenOffset &+ 8 &* slot, as: UnsafeMutableRawPointer.self))
    }

    /// Puts a child behind the entry that was just inserted at `slot - 1`.
    func setChild(_ child: TreeNode, at slot: Int) {
        unsafe address.storeBytes(
            of: child.address, toByteOffset: Self.childrenOffset &+ 8 &* slot, as: UnsafeMutableRawPointer.self)
    }

    /// For a single search, which would wait for these lines one after the other.
    @inline(__always)
    func prefetchPrefixes() {
        for offset in stride(from: 0, through: Self.entriesOffset, by: 64) { unsafe cairn_prefetch(address + offset) }
    }

    /// The same for an insertion, which moves entries, too.
    @inline(__always)
    func prefetchLeaf() {
        for offset in stride(from: 0, to: Self.leafBytes, by: 64) { unsafe cairn_prefetch_to_write(address + offset) }
    }

    /// False if the node itself shows that the entry at `slot` has another key, which spares a wait for the entry.
    @inline(__always)
    func mayHave(_ key: BorrowedBytes, at slot: Int) -> Bool {
        key.count >= sharedCount && prefix(at: slot) == key.prefix64(at: sharedCount)
    }

    /// The first slot whose entry is at or after `key` at `version`.
    @inline(__always)
    func search(_ key: BorrowedBytes, _ version: UInt64) -> (slot: Int, isEqual: Bool) {
        let count = self.count
        let sharedCount = self.sharedCount
        if sharedCount > 0 {
            let order = shared.compare(key.prefix(sharedCount))
            if order > 0 { return (0, false) }
            if order < 0 { return (count, false) }
        }
        let prefix = key.prefix64(at: sharedCount)
        var low = firstSlot(notBelow: prefix)
        if low == count || self.prefix(at: low) != prefix { return (low, false) }
        // Some entries have the same eight bytes; most often it is one, so the first is looked at before halving.
        let order = entry(at: low).compare(key, version)
        if order >= 0 { return (low, order == 0) }
        low &+= 1
        var high = low
        var step = 1
        while high < count, self.prefix(at: high) == prefix {
            high = min(high &+ step, count)
            step &*= 2
        }
        if level <= 1 { prefetchHalvings(of: low..<high) }
        while low < high {
            let middle = (low &+ high) >> 1
            if self.prefix(at: middle) > prefix || entry(at: middle).compare(key, version) >= 0 {
                high = middle
            } else {
                low = middle &+ 1
            }
        }
        let isEqual = low < count && self.prefix(at: low) == prefix && entry(at: low).compare(key, version) == 0
        return (low, isEqual)
    }

    @inline(__always)
    private func firstSlot(notBelow prefix: UInt64) -> Int {
        var (low, high) = (0, count)
        while low < high {
            let middle = (low &+ high) >> 1
            if self.prefix(at: middle) < prefix { low = middle &+ 1 } else { high = middle }
        }
        return low
    }

    /// Has the processor fetch the entry that a search for `key` compares first, if it compares any.
    @inline(__always)
    func prefetchEntry(near key: BorrowedBytes) {
        guard key.count >= sharedCount else { return }
        let prefix = key.prefix64(at: sharedCount)
        let slot = firstSlot(notBelow: prefix)
        if slot < count, self.prefix(at: slot) == prefix { entry(at: slot).prefetch() }
    }

    /// Has the processor fetch the entries that the next three halvings may look at: each lies on a page of its own.
    private func prefetchHalvings(of slots: Range<Int>) {
        @inline(__always)
        func halve(_ low: Int, _ high: Int, then: (Int, Int) -> Void) {
            guard low < high else { return }
            let middle = (low &+ high) >> 1
            entry(at: middle).prefetch()
            then(low, middle)
            then(middle &+ 1, high)
        }
        halve(slots.lowerBound, slots.upperBound) { halve($0, $1) { halve($0, $1) { _, _ in } } }
    }

    /// Makes room at `slot` for an entry; in an inner node also for the child behind it, which the caller sets.
    func insertSlot(_ entry: TreeEntry, at slot: Int) {
        let count = self.count
        let key = entry.key
        if count == 0 {
            share(key, min(key.count, Self.sharedBytesMax))
        } else {
            let common = shared.commonPrefixLength(with: key)
            if common < sharedCount {
                sharedCount = common
                refreshPrefixes()
            }
        }
        let moved = 8 &* (count &- slot)
        let prefixes = unsafe address + Self.prefixesOffset + 8 &* slot
        unsafe memmove(prefixes + 8, prefixes, moved)
        let entries = unsafe address + Self.entriesOffset + 8 &* slot
        unsafe memmove(entries + 8, entries, moved)
        if level > 0 {
            let children = unsafe address + Self.childrenOffset + 8 &* (slot &+ 1)
            unsafe memmove(children + 8, children, moved)
        } else {
            neighbourCount = isNearLast(slot) ? min(neighbourCount &+ 1, Self.slotsMax) : 0
            lastSlot = slot
        }
        self.count = count &+ 1
        setPrefix(key.prefix64(at: sharedCount), at: slot)
        setEntry(entry, at: slot)
    }

    /// Moves the entries from `slot` on, in an inner node with the children behind them, to an empty node.
    func moveSlots(from slot: Int, to right: TreeNode) {
        let moved = count - slot
        unsafe memcpy(right.address + Self.entriesOffset, address + Self.entriesOffset + 8 * slot, 8 * moved)
        if level > 0 {
            unsafe memcpy(
                right.address + Self.childrenOffset + 8, address + Self.childrenOffset + 8 * (slot + 1), 8 * moved)
        }
        count = slot
        right.count = moved
        chooseShared()
        right.chooseShared()
    }

    /// Drops the first entry and the (unset) child before it.
    func removeFirstSlot() {
        let moved = count - 1
        unsafe memmove(address + Self.entriesOffset, address + Self.entriesOffset + 8, 8 * moved)
        unsafe memmove(address + Self.childrenOffset, address + Self.childrenOffset + 8, 8 * (moved + 1))
        count = moved
        chooseShared()
    }

    private func chooseShared() {
        let first = entry(at: 0).key
        share(first, first.commonPrefixLength(with: entry(at: count - 1).key, limit: Self.sharedBytesMax))
        refreshPrefixes()
    }

    private func share(_ key: BorrowedBytes, _ length: Int) {
        unsafe memcpy(address + Self.sharedOffset, key.base, length)
        sharedCount = length
    }

    private func refreshPrefixes() {
        let shared = sharedCount
        for slot in 0..<count { setPrefix(entry(at: slot).key.prefix64(at: shared), at: slot) }
    }
}
