import Algorithms
import CairnProtocol
import CairnStorage

/// Walks several ranges of an index at once, in the order of what follows the leading fields that they pin.
///
/// With an index `{user: 1, at: -1}` the newest orders of some users cost a seek for each user and a step for each
/// order that is wanted, where a sort would look up all that they have.
final class SortMerge {
    /// More ranges are sorted instead, as in MongoDB: each keeps a cursor open.
    static let rangesMax = 200
    /// What a cursor keeps in memory, about: a data block of a table or two.
    private static let cursorBytes = 16 << 10

    /// For each of the leading fields, whether it descends.
    private let pinned: [Bool]
    private let isDescending: Bool
    private var unopened: [KeyRange]?
    /// A cursor on the next entry of each range that has one. That whose turn it is comes last.
    private var heads: [(cursor: RangeCursor, order: ArraySlice<UInt8>)] = []

    init(_ ranges: [KeyRange], behind pinned: [Bool], descending: Bool) {
        (unopened, self.pinned, isDescending) = (ranges, pinned, descending)
    }

    var heldBytes: Int { heads.count * Self.cursorBytes }

    /// A cursor on the next entry; nil when there is none.
    func next(in view: ReadView) throws -> RangeCursor? {
        if let ranges = unopened.take() {
            for range in ranges {
                try view.limit?.count()
                try advance(view.range(lower: range.lower[...], upper: range.upper[...], descending: isDescending))
            }
        } else if let cursor = heads.popLast()?.cursor {
            try advance(cursor)
        }
        return heads.last?.cursor
    }

    /// What an entry is merged by: the fields behind the pinned ones, and its record.
    ///
    /// - Parameter values: the entry without the index's prefix.
    func order(of values: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        values[(StoredValue.end(ofValuesIn: values, descending: pinned) ?? values.startIndex)...]
    }

    func allowDisk() { for head in heads { head.cursor.allowDisk() } }

    private func advance(_ cursor: RangeCursor) throws {
        guard try cursor.next() else { return }
        let order = order(of: cursor.key.dropFirst(KeySpace.prefixBytes))
        let place = heads.partitioningIndex { (ByteOrder.compare($0.order, order) < 0) != isDescending }
        heads.insert((cursor, order), at: place)
    }
}
