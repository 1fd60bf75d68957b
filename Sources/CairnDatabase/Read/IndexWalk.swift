import CairnProtocol
import CairnQuery
import CairnStorage

/// The entries of an index that lie within some bounds, one after the other.
final class IndexWalk {
    let index: IndexState
    let bounds: IndexBounds
    /// How entries are answers without their documents, where that is so.
    let covering: Covering?
    /// Set where it gives one entry of each value.
    let skipScan: SkipScan?
    /// Set where it goes through its ranges side by side.
    let merge: SortMerge?
    /// Whether a record may have several entries that are looked at.
    let mayRepeat: Bool
    /// Of the index, for each field.
    private let descending: [Bool]
    /// How long the entries are up to their records, where the bounds say the values of all fields.
    private let valuesEnd: Int?

    /// At the entry at hand; nil before the first and after the last.
    private(set) var cursor: RangeCursor?
    /// Whether the index is read backwards.
    let isDescending: Bool
    private let collection: CollectionID
    /// Of the range that comes next, or is gone through.
    private var position = 0
    /// How many entries between two ranges are passed one by one before the next range is searched for.
    private var stepsMax = IndexWalk.stepsMax
    private static let stepsMax = 6

    init(_ index: IndexState, _ bounds: IndexBounds, descending: Bool, covering: Covering?, runs: SkipScan.Runs?) {
        skipScan = runs.map { SkipScan($0, over: bounds.ranges, descending: descending) }
        let pinned = Array(index.descending.prefix(bounds.mergedFields))
        merge = pinned.isEmpty ? nil : SortMerge(bounds.ranges, behind: pinned, descending: descending)
        self.covering = covering
        self.index = index
        self.bounds = bounds
        collection = KeySpace.collection(startingKey: index.prefix)
        isDescending = descending
        self.descending = index.descending
        let isPoint = bounds.ranges.count == 1 && bounds.pointFields == index.descending.count
        // A document has each key once.
        mayRepeat =
            bounds.mayRepeat || index.isMultikey && index.extractor.wildcard != nil
            || !index.arrayFields.allSatisfy(bounds.isConstant)
        valuesEnd = isPoint && index.extractor.traits.hasEveryDocument ? bounds.ranges[0].lower.count : nil
    }

    /// Moves to the next entry and returns the cursor that is there; nil when there is none.
    func next(in view: ReadView) throws -> RangeCursor? {
        if let skipScan {
            cursor = try skipScan.next(in: view)
            return cursor
        }
        if let merge {
            cursor = try merge.next(in: view)
            return cursor
        }
        let ranges = bounds.ranges
        if ranges.count > 1, !isDescending { return try moveThrough(ranges, in: view) }
        while true {
            if let cursor {
                if try cursor.next() { return cursor }
                self.cursor = nil
            }
            guard position < ranges.count else { return nil }
            let range = ranges[isDescending ? ranges.count - 1 - position : position]
            position += 1
            cursor = try view.range(lower: range.lower[...], upper: range.upper[...], descending: isDescending)
        }
    }

    /// One cursor for several ranges, which ascend: a search for the next costs less than another cursor.
    private func moveThrough(_ ranges: [KeyRange], in view: ReadView) throws -> RangeCursor? {
        let cursor: RangeCursor
        if let open = self.cursor {
            cursor = open
        } else {
            cursor = try view.range(lower: ranges[0].lower[...], upper: ranges[ranges.count - 1].upper[...])
            self.cursor = cursor
        }
        guard try cursor.next() else { return nil }
        var steps = 0
        while position < ranges.count {
            if cursor.compare(to: ranges[position].upper[...]) >= 0 {
                position += 1
            } else if cursor.compare(to: ranges[position].lower[...]) >= 0 {
                if steps > 0 { stepsMax = Self.stepsMax }
                return cursor
            } else {
                // Where the ranges are close to each other, some steps cost less than a search.
                if steps < stepsMax {
                    steps += 1
                } else {
                    try cursor.skip(to: ranges[position].lower[...])
                    stepsMax /= 2
                    steps = 0
                }
                guard try cursor.next() else { return nil }
            }
        }
        return nil
    }

    /// Whether it takes all entries of one range.
    var isOneRun: Bool { bounds.ranges.count == 1 && skipScan == nil && bounds.place == nil }

    /// False where the position in the entry at the cursor shows that its document does not match.
    @inline(__always)
    func admits(entryAt cursor: RangeCursor) throws -> Bool {
        guard let place = bounds.place, let position = Position(stored: cursor.value) else { return true }
        return try place.holds(at: position)
    }

    /// Adds the record that the entry at the cursor is about.
    @inline(__always)
    func take(entryAt cursor: RangeCursor, into ahead: inout RecordsAhead, keysExamined: Int) throws {
        guard index.id != .ids else {
            return ahead.append(idEntryAt: cursor, of: collection, keysExamined: keysExamined)
        }
        guard
            ahead.append(
                entryAt: cursor, of: collection, descending: descending, valuesEnd: valuesEnd,
                keysExamined: keysExamined)
        else { throw index.undecodable }
    }

    /// The slot of the document that the entry at the cursor is about.
    func slot(ofEntryAt cursor: RangeCursor) throws -> UInt16 {
        let entry = cursor.key
        guard index.id != .ids else { return HashSlot.slot(ofEncodedKey: KeySpace.id(in: entry)) }
        guard let record = KeySpace.recordPart(ofEntry: entry, descending: descending) else { throw index.undecodable }
        return HashSlot.slot(
            ofEncodedKey: record.dropFirst(KeySpace.headBytes(beginningWith: record[record.startIndex])))
    }

    /// The bytes of an entry by which it has its place in the walk.
    func order(of entry: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        let values = entry.dropFirst(KeySpace.prefixBytes)
        return merge?.order(of: values) ?? values
    }

    func allowDisk() {
        skipScan?.allowDisk()
        merge?.allowDisk()
    }

    /// Says that the cursor was moved on to the end of its range.
    func endRange() { cursor = nil }
}
