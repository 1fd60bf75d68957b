import Algorithms
import CairnQuery
import CairnStorage

/// The documents that the branches of an `$or` lead to, each once: branch after branch, or merged in the order that
/// they all give. Documents that are equal to that order come branch after branch too.
final class UnionSources {
    /// More branches are sorted instead: each keeps the documents that it has looked up ahead.
    static let mergedMax = 16

    private struct Head {
        let source: RecordSource
        let branch: Int
        let sortKey: [UInt8]
    }

    let union: AccessUnion
    private let open: (AccessUnion.Branch) -> RecordSource
    private var opened = 0
    /// The source that stands on the document at hand, and the number of its branch.
    private(set) var current: (source: RecordSource, branch: Int)?
    /// Of a merge, the other sources that stand on a document. That whose turn it is comes last.
    private var heads: [Head] = []
    private var sortKey: [UInt8] = []
    /// Records that were given out already; of a merge, those with the sort key at hand.
    private var seen: Set<[UInt8]> = []

    private(set) var keysExamined = 0
    private(set) var documentsExamined = 0

    init(_ union: AccessUnion, open: @escaping (AccessUnion.Branch) -> RecordSource) {
        (self.union, self.open) = (union, open)
    }

    /// See ``RecordSource/rank``.
    var rank: [UInt8] {
        guard let (source, branch) = current else { return [] }
        return [24, 16, 8, 0].map { UInt8(truncatingIfNeeded: branch >> $0) } + source.rank
    }

    var heldBytes: Int { heads.reduce(0) { $0 + $1.source.heldBytes + $1.source.document.byteCount } }

    func liftLimit() {
        current?.source.liftLimit()
        for head in heads { head.source.liftLimit() }
    }

    /// The source that has come to the next document; nil when there is none.
    func next() throws -> RecordSource? {
        while let source = try union.order.map(nextMerged(by:)) ?? nextOfBranch() {
            if seen.insert(source.key).inserted { return source }
        }
        return nil
    }

    private func nextOfBranch() throws -> RecordSource? {
        while true {
            if let (source, branch) = current, try move(source, of: branch) { return source }
            current = openNext()
            if current == nil { return nil }
        }
    }

    private func nextMerged(by sort: SortSpecification) throws -> RecordSource? {
        while let (source, branch) = current.take() ?? openNext() {
            guard try move(source, of: branch) else { continue }
            let key = try sort.sortKey(of: source.document)
            let place = heads.partitioningIndex {
                let order = ByteOrder.compare($0.sortKey, key[...])
                return order == 0 ? $0.branch < branch : order < 0
            }
            heads.insert(Head(source: source, branch: branch, sortKey: key), at: place)
        }
        guard let head = heads.popLast() else { return nil }
        if sortKey != head.sortKey {
            sortKey = head.sortKey
            seen.removeAll()
        }
        current = (head.source, head.branch)
        return head.source
    }

    private func openNext() -> (source: RecordSource, branch: Int)? {
        guard opened < union.count else { return nil }
        opened += 1
        return (open(union.branches[opened - 1]), opened - 1)
    }

    private func move(_ source: RecordSource, of branch: Int) throws -> Bool {
        let (keys, documents) = (source.keysExamined, source.documentsExamined)
        defer {
            keysExamined += source.keysExamined - keys
            documentsExamined += source.documentsExamined - documents
        }
        return try source.next(matching: union.branches[branch].filter)
    }
}
