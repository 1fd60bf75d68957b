import Algorithms
import CairnProtocol
import CairnQuery

/// The entries of an index for one term, or for several as if they were one, in the order of their records.
protocol Postings: AnyObject {
    /// Head and `_id` of the one that it stands on; nil before the first and at the end.
    var record: ArraySlice<UInt8>? { get }

    /// Lends the value of that one.
    func withValue<Result>(_ body: (RawSpan) -> Result) -> Result
    /// - Returns: false at the end.
    func next() throws -> Bool
    /// Moves on to the first record that is not before `target`.
    ///
    /// - Precondition: it is before `target`.
    func skip(to target: ArraySlice<UInt8>) throws -> Bool
    /// How many there are.
    func count() throws -> Int
}

/// Reads the entries of one index for one pass of a search, and keeps account of that.
final class PostingsReader {
    private let view: ReadView
    private let memory: MemoryShare
    private var cursors: [RangeCursor] = []
    private(set) var keysExamined = 0
    private(set) var heldBytes = 0

    init(_ view: ReadView, _ memory: MemoryAccount?) { (self.view, self.memory) = (view, MemoryShare(memory)) }

    /// The entries in some ranges. Those of one whole key are in the order of their records already.
    func postings(of ranges: [KeyRange], in index: IndexState) throws -> any Postings {
        guard ranges.count == 1, ranges[0] == KeyRange(prefix: ranges[0].lower),
            StoredValue.end(ofValuesIn: ranges[0].lower.dropFirst(index.prefix.count), descending: index.descending)
                == ranges[0].lower.count
        else { return try GatheredPostings(of: ranges, in: index, self) }
        return try StoredPostings(of: ranges[0].lower, self)
    }

    /// - Parameter isKept: whether it outlasts the call that has asked for it.
    func cursor(over range: KeyRange, isKept: Bool = false) throws -> RangeCursor {
        try WorkMeter.pass(64)
        let cursor = try view.range(lower: range.lower[...], upper: range.upper[...])
        guard isKept else { return cursor }
        cursors.append(cursor)
        // A cursor keeps about a data block of each table.
        try hold(1 << 14)
        return cursor
    }

    @inline(__always)
    func step(_ cursor: RangeCursor) throws -> Bool {
        guard try cursor.next() else { return false }
        keysExamined &+= 1
        try view.limit?.count()
        return true
    }

    func hold(_ bytes: Int) throws {
        heldBytes += bytes
        try memory.hold(heldBytes)
    }

    func allowDisk() { for cursor in cursors { cursor.allowDisk() } }
}

/// Those of one term, read as they are needed.
final class StoredPostings: Postings {
    /// So many steps cost what a seek does.
    private static let stepsBeforeSeek = 8

    private let reader: PostingsReader
    private let range: KeyRange
    private let cursor: RangeCursor
    private var isValid = false

    /// - Parameter key: what the entries' keys have before their records.
    init(of key: [UInt8], _ reader: PostingsReader) throws {
        (self.reader, range) = (reader, KeyRange(prefix: key))
        cursor = try reader.cursor(over: range, isKept: true)
    }

    var record: ArraySlice<UInt8>? { isValid ? cursor.key.dropFirst(range.lower.count) : nil }

    func withValue<Result>(_ body: (RawSpan) -> Result) -> Result { cursor.withValue(body) }

    func next() throws -> Bool {
        isValid = try reader.step(cursor)
        return isValid
    }

    func skip(to target: ArraySlice<UInt8>) throws -> Bool {
        let key = (range.lower + target)[...]
        for _ in 0..<Self.stepsBeforeSeek {
            guard try next() else { return false }
            if cursor.compare(to: key) >= 0 { return true }
        }
        try cursor.skip(to: key)
        return try next()
    }

    func count() throws -> Int {
        let all = try reader.cursor(over: range)
        var count = 0
        while try reader.step(all) { count &+= 1 }
        return count
    }
}

/// Those of many keys, which are read at once and sorted.
final class GatheredPostings: Postings {
    private var entries: [(record: ArraySlice<UInt8>, value: [UInt8])] = []
    private var place = -1

    init(of ranges: [KeyRange], in index: IndexState, _ reader: PostingsReader) throws {
        var all: [(record: ArraySlice<UInt8>, value: [UInt8])] = []
        for range in ranges {
            let cursor = try reader.cursor(over: range)
            while try reader.step(cursor) {
                guard let record = KeySpace.recordPart(ofEntry: cursor.key, descending: index.descending) else {
                    throw index.undecodable
                }
                try reader.hold(160 + cursor.key.count + cursor.value.count)
                all.append((record, Array(cursor.value)))
            }
        }
        try WorkMeter.count(8 * all.count)
        // Places are sorted, since to move an entry counts references.
        let order = all.indices.sorted { ByteOrder.compare(all[$0].record, all[$1].record) < 0 }
        for equal in order.lazy.chunked(by: { ByteOrder.compare(all[$0].record, all[$1].record) == 0 }) {
            var entry = all[equal[equal.startIndex]]
            if equal.count > 1, !entry.value.isEmpty {
                let each = equal.map { place in all[place].value.occurrences }
                entry.value =
                    Occurrences(
                        fieldLength: each.first?.fieldLength ?? 0, positions: each.flatMap(\.positions).sorted()
                    ).storedBytes
            }
            entries.append(entry)
        }
    }

    var record: ArraySlice<UInt8>? { entries.indices.contains(place) ? entries[place].record : nil }

    func withValue<Result>(_ body: (RawSpan) -> Result) -> Result {
        let value = entries[place].value
        // Safety: `value` keeps the bytes until the call has returned.
        return unsafe body(value.span.bytes)
    }

    func next() throws -> Bool {
        place += 1
        try WorkMeter.count()
        return place < entries.count
    }

    func skip(to target: ArraySlice<UInt8>) -> Bool {
        place = entries[max(0, place)...].partitioningIndex { ByteOrder.compare($0.record, target) >= 0 }
        return place < entries.count
    }

    func count() -> Int { entries.count }
}

extension [UInt8] {
    fileprivate var occurrences: Occurrences { unsafe Occurrences(stored: span.bytes) }
}
