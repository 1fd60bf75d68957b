import CairnBSON
import CairnBase
import CairnProtocol
import CairnStorage

/// The records of a collection cut into *stretches*: what one thread takes of a scan at a time, and what one write
/// takes out of the ``ColumnCache``.
final class ScanLayout: Sendable {
    /// Bytes of tables in a stretch, where that gives neither too few for all threads to have some until the end nor
    /// too many.
    private static let stretchBytes: UInt64 = 4 << 20
    private static let stretchCounts = 32...4_096

    /// Of the collection's descriptor. A group may own other slots under another one.
    let epoch: UInt64
    let stretches: [KeyRange]
    /// With a part for each stretch.
    let watch: RangeWatch
    /// Estimates, when it was made: of all entries, and of those of the last stretch.
    private let entries: (all: Int, last: Int)

    /// - Parameter rowsMin: no stretch of fewer documents is made for the sake of threads: in a short segment few rows
    ///   share a class.
    init(_ collection: CollectionState, in engine: Engine, rowsMin: Int) throws {
        epoch = collection.epoch
        let all = KeySpace.records(of: collection.id)
        let bytes = try engine.estimateTableBytes(from: all.lower[...], to: all.upper[...])
        let rows = try engine.estimateEntries(from: all.lower[...], to: all.upper[...])
        let least = min(Self.stretchCounts.lowerBound, max(1, rows / rowsMin))
        let count = min(max(Int(bytes / Self.stretchBytes), least), Self.stretchCounts.upperBound)
        let inner = try engine.splitKeys(from: all.lower[...], to: all.upper[...], parts: count)
        stretches = zip([all.lower] + inner, inner + [all.upper]).map { KeyRange(lower: $0, upper: $1) }
        watch = engine.watch(from: all.lower, to: all.upper, splitAt: inner)
        entries = try Self.entries(of: stretches, in: engine)
    }

    /// Whether the collection, or its last stretch, where new documents go, has grown by a quarter of what there was.
    func isOutgrown(in engine: Engine) throws -> Bool {
        let now = try Self.entries(of: stretches, in: engine)
        return max(now.all - entries.all, now.last - entries.last) > entries.all / 4
    }

    private static func entries(of stretches: [KeyRange], in engine: Engine) throws -> (all: Int, last: Int) {
        let last = stretches[stretches.count - 1]
        return (
            try engine.estimateEntries(from: stretches[0].lower[...], to: last.upper[...]),
            try engine.estimateEntries(from: last.lower[...], to: last.upper[...])
        )
    }
}
