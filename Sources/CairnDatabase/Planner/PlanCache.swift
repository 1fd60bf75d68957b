import CairnBSON
import CairnProtocol
import CairnQuery
import CairnStorage
import Synchronization

/// What a query asks apart from its constants: paths, operators, order, limit and collation. Queries of one shape mostly go by
/// one index.
struct QueryShape: Hashable, Sendable {
    let hash: UInt64

    /// Longer ones are not remembered.
    private static let bytesMax = 4_096

    var text: String { String(hash, radix: 16, uppercase: true) }

    /// - Returns: nil when the filter is too long.
    init?(_ filter: Filter, _ sort: SortSpecification?, limit: Int?, _ collation: Collation?) {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(128)
        guard Self.append(filter.source, to: &bytes) else { return nil }
        if let sort { bytes.append(contentsOf: sort.source.bytes) }
        bytes.append(0xFE)
        if let limit { KeyEncoding.append(.int64(Int64(limit)), to: &bytes) }
        if let collation { bytes.append(contentsOf: collation.document.bytes) }
        hash = XXH64.hash(bytes)
    }

    /// Appends names, and of arrays of conditions what is in them.
    private static func append(_ document: Document, to bytes: inout [UInt8]) -> Bool {
        for element in document {
            bytes.append(contentsOf: element.name.utf8)
            bytes.append(0xFF)
            guard bytes.count <= bytesMax else { return false }
            switch element.value {
            case .document(let inner) where inner.first?.name.utf8.first == 0x24:
                guard append(inner, to: &bytes) else { return false }
            case .array(let branches) where ["$and", "$or", "$nor"].contains(element.name):
                for case .document(let branch) in branches {
                    guard append(branch, to: &bytes) else { return false }
                }
            default: break
            }
        }
        bytes.append(0xFD)
        return true
    }
}

/// Which index served the last query of each shape, so that the next one compares no sizes.
///
/// Of one collection, on one replica, from one change of the collection to the next. What is remembered holds as long as the same
/// indexes come into question and the index has not much more to be read than it had.
final class PlanCache: Sendable {
    struct Entry: Sendable {
        let index: IndexID
        /// Those among which it was chosen.
        let candidates: [IndexID]
        /// About how many entries it led through.
        let entries: Double
        /// The query that was the first of its shape; empty when it is long.
        let filter: Document
        let sort: Document
        var uses: Int64 = 0
        fileprivate var lastUse: UInt64 = 0
    }

    private struct Contents {
        var entries: [QueryShape: Entry] = [:]
        var uses: UInt64 = 0
    }

    /// One more takes the place of that which rested longest.
    static let shapesMax = 256
    /// Queries are kept for those who look, up to this length.
    private static let queryBytesMax = 1_024
    /// An index that has so many times more to be read than when it was chosen is compared again, as in MongoDB.
    private static let growthMax = 10.0
    /// Growth within a few data blocks is none.
    private static let entriesMin = 1_000.0

    private let contents = Mutex(Contents())

    /// What is remembered of a shape, when it was chosen among the same indexes.
    func entry(of shape: QueryShape, among candidates: [IndexID]) -> Entry? {
        contents.withLock { contents in
            guard let known = contents.entries[shape], known.candidates == candidates else { return nil }
            contents.uses += 1
            contents.entries[shape]!.uses += 1
            contents.entries[shape]!.lastUse = contents.uses
            return known
        }
    }

    func remember(
        _ shape: QueryShape, _ index: IndexID, among candidates: [IndexID], entries: Double, _ filter: Document,
        _ sort: Document?
    ) {
        let isShort = filter.byteCount + (sort?.byteCount ?? 0) <= Self.queryBytesMax
        var entry = Entry(
            index: index, candidates: candidates, entries: entries, filter: isShort ? filter.compacted() : Document(),
            sort: isShort ? sort?.compacted() ?? Document() : Document())
        contents.withLock { contents in
            contents.uses += 1
            entry.lastUse = contents.uses
            if contents.entries.count >= Self.shapesMax, contents.entries[shape] == nil,
                let oldest = contents.entries.min(by: { $0.value.lastUse < $1.value.lastUse })
            {
                contents.entries[oldest.key] = nil
            }
            contents.entries[shape] = entry
        }
    }

    /// Forgets a shape when a query of it read much more than was to be expected.
    func note(_ shape: QueryShape, keysExamined: Int) {
        contents.withLock { contents in
            guard let known = contents.entries[shape], Self.hasGrown(known, to: Double(keysExamined)) else { return }
            contents.entries[shape] = nil
        }
    }

    static func hasGrown(_ entry: Entry, to entries: Double) -> Bool {
        entries > max(growthMax * entry.entries, entriesMin)
    }

    func removeAll() { contents.withLock { $0.entries = [:] } }

    /// Everything that is remembered, in a fixed order.
    var all: [(shape: QueryShape, entry: Entry)] {
        contents.withLock { $0.entries }.sorted { $0.key.hash < $1.key.hash }.map { ($0.key, $0.value) }
    }
}
