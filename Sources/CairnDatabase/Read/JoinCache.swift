import CairnBSON
import CairnBase
import CairnProtocol
import CairnQuery
import CairnStorage
import Synchronization

/// The documents that joins found for values of a field, for as long as nobody writes to their collection.
///
/// Joins mostly ask for the same few documents again and again: the airports of flights, the products of orders. What changes often
/// is asked for anew each time. One cache serves all groups of a node.
public final class JoinCache: Sendable {
    /// What is joined with. With each change of its descriptor a collection is another one.
    struct Side: Hashable {
        let collection: CollectionID
        let epoch: UInt64
        let field: BSONString
    }

    /// What is known of one side, and holds while its watches do.
    private struct Entry {
        /// Of the records in each engine that has some.
        let watches: [RangeWatch]
        /// Readers of older versions may see something else.
        let since: Version
        var found: [Value: [Document]] = [:]
        var bytes = 0
        /// Values that were found here since it was last empty.
        var hits = 0
        /// Whether it was full before half of what it had was asked for again.
        var isVain = false
        var lastUse: UInt64 = 0

        func holds(in engines: [Engine]) -> Bool {
            watches.count == engines.count && zip(watches, engines).allSatisfy { $0.holds(in: $1) }
        }
    }

    private struct Contents {
        var entries: [Side: Entry] = [:]
        var uses: UInt64 = 0
    }

    /// Each write is compared with each of them. One more takes the place of that which rested longest.
    private static let sidesMax = 16
    /// About what is held for one side.
    private let bytesMax: Int
    private let contents = Mutex(Contents())

    /// - Parameter bytesMax: of documents, for each of at most 16 pairs of a collection and a field.
    public init(bytesMax: Int = 4 << 20) { self.bytesMax = bytesMax }

    /// - Parameters:
    ///   - engines: those that have documents of the collection.
    ///   - version: what the reader sees.
    /// - Returns: the documents with these values, as far as they are known, and the values whose documents are not.
    func find(
        _ values: [Value], on side: Side, in engines: [Engine], at version: Version
    ) -> (found: [Document], missing: [Value]) {
        contents.withLock { contents in
            contents.uses += 1
            guard var entry = contents.entries.removeValue(forKey: side), entry.holds(in: engines) else {
                Self.begin(side, in: engines, &contents)
                return ([], values)
            }
            entry.lastUse = contents.uses
            defer { contents.entries[side] = entry }
            guard version >= entry.since, !entry.found.isEmpty else { return ([], values) }
            var found: [Document] = []
            var missing: [Value] = []
            found.reserveCapacity(values.count)
            for value in values {
                if let documents = entry.found[value] { found += documents } else { missing.append(value) }
            }
            entry.hits += values.count - missing.count
            return (found, missing)
        }
    }

    private static func begin(_ side: Side, in engines: [Engine], _ contents: inout Contents) {
        if contents.entries.count >= sidesMax,
            let oldest = contents.entries.min(by: { $0.value.lastUse < $1.value.lastUse })
        {
            contents.entries[oldest.key] = nil
        }
        let lower = KeySpace.prefix(side.collection, .records)
        let upper = KeySpace.prefix(side.collection, IndexID(1))
        let watches = engines.map { $0.watch(from: lower, to: upper) }
        contents.entries[side] = Entry(
            watches: watches, since: watches.map(\.since).max() ?? .zero, lastUse: contents.uses)
    }

    /// Takes in what a reader found who asked for `values` and got `documents`.
    ///
    /// - Parameter equality: says under which value each of them is found.
    func add(
        _ documents: [Document], for values: [Value], _ equality: ForeignEquality, on side: Side, in engines: [Engine],
        at version: Version
    ) {
        var found: [Value: [Document]] = [:]
        var bytes = 0
        for value in values where !value.isNullish {
            // What is kept must not keep the pages that it was read from.
            found[Document().appending("", value)[""] ?? value] = []
            bytes += 64
        }
        guard bytes <= bytesMax else { return }
        for document in documents {
            // One that is found under several values would be given out several times.
            guard let value = equality.value(of: document) else { return }
            guard found[value] != nil else { continue }
            bytes += document.byteCount + 64
            guard bytes <= bytesMax else { return }
            found[value]!.append(document.compacted())
        }
        contents.withLock { contents in
            guard var entry = contents.entries[side], entry.holds(in: engines), version >= entry.since, !entry.isVain
            else { return }
            contents.entries[side] = nil
            defer { contents.entries[side] = entry }
            if entry.bytes + bytes > bytesMax {
                entry.isVain = entry.hits < entry.found.count / 2
                entry.found = [:]
                entry.bytes = 0
                entry.hits = 0
                if entry.isVain { return }
            }
            entry.found.merge(found) { _, new in new }
            entry.bytes += bytes
        }
    }
}
