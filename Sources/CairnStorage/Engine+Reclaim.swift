import Synchronization

extension Engine {
    /// Has the background free the room of what nobody can see any more. To be called every few seconds; never waits.
    ///
    /// Otherwise only writes lead to flushes and compactions. A range deletion takes a few bytes of the memtable,
    /// however much it deletes, and on a full disk no more writes come.
    package func reclaimSpace() {
        guard !isClosed else { return }
        scheduleCompaction(goesOn: true)
        guard view.withLock({ $0.active }).hasRangeTombstones else { return }
        let state = (version: lastVersion.rawValue, flushedMark: flushedMark.load(ordering: .acquiring))
        guard work.withLock({ exchange(&$0.deletionsWeighedAt, with: state) }) != state else { return }
        background.submit(.flush) { [weak self] in
            guard let self, !isClosed else { return }
            // Each such flush is followed by a merge of level 0, which little would not pay for.
            if tableBytesDeletedInMemory() >= Double(options.memtableBytesMax / 4) { requestFlush() }
        }
    }

    /// About how much of the tables the range deletions of the active memtable cover.
    private func tableBytesDeletedInMemory() -> Double {
        let view = view.withLock { $0 }
        let deleted = view.active.rangeTombstones
        var bytes = 0.0
        for table in view.tables.levels.joined() {
            for fragment in deleted.fragments[deleted.places(overlapping: table.range.smallest, table.range.largest)] {
                // A table that cannot be read is reported by whoever needs it.
                let share = fragment.from.withBorrowedBytes { from in
                    fragment.to.withBorrowedBytes { try? table.share(from: from, to: $0, .any) }
                }
                bytes += (share ?? 0) * Double(table.description.byteCount)
            }
        }
        return bytes
    }
}
