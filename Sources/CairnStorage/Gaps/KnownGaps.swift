import Algorithms
import Synchronization

/// Ranges of keys in which walks have found nothing but deletions, so that later walks can leap over them.
///
/// No compaction may drop a deletion while the history reaches behind it, and a queue has all of its deletions in
/// front of its next job. Walks learn the gaps (``GapWalk``), and a put cuts the gap that it falls into. They are a
/// cache: any of them may be forgotten at any time.
///
/// - Invariant: no reader at a gap's `since` or later sees a key in it.
package final class KnownGaps: Sendable {
    struct Gap {
        var lower: [UInt8]
        /// The first key behind it.
        var upper: [UInt8]
        var since: UInt64
        /// About how many deleted keys it has; the lightest gap is forgotten first.
        var weight: Int
    }

    /// The state that a walk began in. What it finds counts only as long as nothing was written since.
    package struct State: Sendable {
        let known: KnownGaps
        let changes: UInt64
    }

    /// Ascending and disjoint.
    private let gaps = Monitor<[Gap]>([])
    /// Counts the beginnings and the ends of writes, so it is odd during one.
    private let changes = Atomic<UInt64>(0)

    private static let countMax = 64
    private static let keyBytesMax = 2 << 10

    package init() {}

    package var state: State { State(known: self, changes: changes.load(ordering: .acquiring)) }

    var all: [Gap] { gaps.withLock { $0 } }

    /// Takes in a gap that a walk has found. What is known already keeps its older version, and so serves more readers.
    func add(_ found: Gap, foundIn state: State) {
        guard state.changes.isMultiple(of: 2), Self.isWorthKeeping(found) else { return }
        gaps.withLock { gaps in
            guard changes.load(ordering: .acquiring) == state.changes else { return }
            var rest = found
            var place = rest.lower.withBorrowedBytes { gaps.place(endingAfter: $0) }
            while place < gaps.count, isOrderedBefore(gaps[place].lower, rest.upper) {
                if isOrderedBefore(rest.lower, gaps[place].lower) {
                    var hole = rest
                    hole.upper = gaps[place].lower
                    gaps.insert(hole, at: place)
                    place += 1
                }
                rest.lower = gaps[place].upper
                place += 1
            }
            if Self.isWorthKeeping(rest) { gaps.insert(rest, at: place) }
            for place in gaps.seams.reversed() where gaps[place - 1].since == gaps[place].since { gaps.join(at: place) }
            Self.trim(&gaps)
        }
    }

    /// Halves all weights, so that gaps go in the end whose deletions a compaction has dropped.
    func age() {
        gaps.withLock { gaps in
            for place in gaps.indices { gaps[place].weight /= 2 }
            gaps.removeAll { $0.weight == 0 }
        }
    }

    // MARK: - Writes, one at a time

    /// To be called before readers can see anything of a write, and ``endWrite()`` once they can see all of it.
    func beginWrite(_ batch: WriteBatch, late: [(batch: WriteBatch, version: Version)]) {
        beginWrite { gaps in
            for batch in late.map(\.batch) + [batch] {
                batch.forEachBorrowed { _, kind, key, _ in if kind == .put { Self.cut(&gaps, at: key) } }
            }
        }
    }

    /// The same for a write whose keys are too many to look at.
    func beginWriteAnywhere() { beginWrite { $0 = [] } }

    func endWrite() { changes.add(1, ordering: .releasing) }

    /// A whole write of one key, for an owner whose walks do not begin meanwhile.
    package func noteWrite(of key: [UInt8], isPut: Bool) {
        beginWrite { gaps in if isPut { key.withBorrowedBytes { Self.cut(&gaps, at: $0) } } }
        endWrite()
    }

    /// The same for any keys.
    package func noteWriteAnywhere() {
        beginWriteAnywhere()
        endWrite()
    }

    @inline(__always)
    private func beginWrite(_ cut: (inout [Gap]) -> Void) {
        gaps.withLock { gaps in
            changes.add(1, ordering: .releasing)
            if !gaps.isEmpty { cut(&gaps) }
        }
    }

    private static func cut(_ gaps: inout [Gap], at key: BorrowedBytes) {
        guard let place = gaps.place(over: key) else { return }
        gaps[place].weight /= 2
        var (before, behind) = (gaps[place], gaps[place])
        before.upper = key.copied()
        behind.lower = before.upper + [0]
        gaps.replaceSubrange(place...place, with: [before, behind].filter(isWorthKeeping))
        trim(&gaps)
    }

    private static func isWorthKeeping(_ gap: Gap) -> Bool {
        gap.weight > 0 && max(gap.lower.count, gap.upper.count) <= keyBytesMax && isOrderedBefore(gap.lower, gap.upper)
    }

    /// Two gaps that are joined serve only readers of the newer one, so the oldest are joined first.
    private static func trim(_ gaps: inout [Gap]) {
        while gaps.count > countMax {
            func since(_ seam: Int) -> UInt64 { max(gaps[seam - 1].since, gaps[seam].since) }
            if let seam = gaps.seams.min(by: { since($0) < since($1) }) {
                gaps.join(at: seam)
            } else if let lightest = gaps.indices.min(by: { gaps[$0].weight < gaps[$1].weight }) {
                gaps.remove(at: lightest)
            }
        }
    }
}

extension [KnownGaps.Gap] {
    /// The gap that `key` lies in.
    func place(over key: BorrowedBytes) -> Int? {
        let place = place(endingAfter: key)
        return place < count && self[place].lower.withBorrowedBytes { $0.compare(key) <= 0 } ? place : nil
    }

    /// Whether the gap at `place` begins where the one before it ends.
    func hasSeam(at place: Int) -> Bool { place > 0 && place < count && self[place - 1].upper == self[place].lower }

    fileprivate var seams: [Int] { indices.filter(hasSeam(at:)) }

    fileprivate func place(endingAfter key: BorrowedBytes) -> Int {
        partitioningIndex { $0.upper.withBorrowedBytes { $0.compare(key) > 0 } }
    }

    fileprivate mutating func join(at seam: Int) {
        let behind = remove(at: seam)
        self[seam - 1].upper = behind.upper
        self[seam - 1].since = Swift.max(self[seam - 1].since, behind.since)
        self[seam - 1].weight += behind.weight
    }
}
