import Synchronization

/// Very many puts and deletions, sorted before it is known which batch and version they get. Once a batch has its
/// version, all later ones wait for it; ``SortedBatch`` then only has to stamp these and add the rest.
package final class PresortedWrites: Sendable {
    private let tree: Mutex<UnsharedTree>

    /// Safety (`@unchecked Sendable`): the tree cannot be copied, nothing else points into its arena, and it leaves the
    /// mutex only by a move. So one thread has it at a time.
    private struct UnsharedTree: ~Copyable, @unchecked Sendable { var tree: OrderedTree? }

    package init(_ batch: WriteBatch) {
        precondition(batch.rangeDeletions == 0, "range deletions cannot be sorted ahead")
        var sorted = OrderedTree()
        sorted.insert(mostlyAscending: batch, version: 0)
        tree = Mutex(UnsharedTree(tree: consume sorted))
    }

    /// Nil the second time, and when one of the `earlier` parts has one of its keys: added later, that would win.
    func take(at version: UInt64, behind earlier: ArraySlice<PiecedBatch.Part>) -> OrderedTree? {
        var taken = tree.withLock { exchange(&$0, with: UnsharedTree(tree: nil)) }
        guard var sorted = taken.tree.take() else { return nil }
        for part in earlier where sorted.hasKey(of: part) { return nil }
        sorted.stamp(version)
        return consume sorted
    }
}

extension OrderedTree {
    fileprivate func hasKey(of part: PiecedBatch.Part) -> Bool {
        switch part {
        case .put(let key, _): return key[...].withBorrowedBytes { has($0) }
        case .operations(let batch):
            var isFound = false
            batch.forEachBorrowed { _, _, key, _ in if has(key) { isFound = true } }
            return isFound
        }
    }

    private func has(_ key: BorrowedBytes) -> Bool {
        guard let place = lowerBound(key, .max) else { return false }
        return place.node.entry(at: place.slot).key.isEqual(to: key)
    }
}
