/// A batch of very many operations as a memtable of its own. Any thread can make it, and an engine takes it in at once.
///
/// - Important: it serves one engine, once: that goes on to write into it.
package struct SortedBatch: Sendable {
    let memtable: TreeMemtable
    private let version: Version
    private let count: Int

    package init(_ batch: WriteBatch, at version: Version) {
        (self.version, count) = (version, batch.count)
        if batch.rangeDeletions > 0 || batch.isMostlyLongValues {
            memtable = TreeMemtable()
            Engine.insert(batch, version.rawValue, into: memtable)
        } else {
            // So many are the index entries of one document, which come in their order.
            memtable = TreeMemtable(mostlyAscending: [.operations(batch)], version: version.rawValue)
        }
    }

    /// Of a batch that is not joined yet, whose long values it shares; nil if that has range deletions.
    package init?(_ batch: PiecedBatch, at version: Version) {
        guard batch.rangeDeletions == 0 else { return nil }
        (self.version, count) = (version, batch.count)
        var parts = batch.parts
        if let (place, writes) = batch.presorted, let tree = writes.take(at: version.rawValue, behind: parts[..<place])
        {
            parts.remove(at: place)
            memtable = TreeMemtable(mostlyAscending: parts, version: version.rawValue, over: tree)
        } else {
            memtable = TreeMemtable(mostlyAscending: parts, version: version.rawValue)
        }
    }

    /// Takes in the puts and deletions that were added to its batch.
    func complete(with batch: WriteBatch, at version: Version) {
        precondition(version == self.version && batch.count >= count, "another batch was sorted")
        guard batch.count > count else { return }
        batch.forEachBorrowed { position, kind, key, value in
            guard position >= count else { return }
            precondition(kind != .deleteRange, "a range deletion was added to a sorted batch")
            memtable.insert(kind, key, value, version: version.rawValue)
        }
    }
}
