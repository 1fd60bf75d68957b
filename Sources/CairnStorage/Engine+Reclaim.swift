import Synchronization

extension Engine {
    /// Has the background free the room of what nobody can see any more. To be called every few seconds; never waits.
    ///
    /// Otherwise only writes lead to flushes and compactions. A deletion takes a few bytes of the memtable,
    /// however much it deletes, and on a full disk no more writes come.
    package func reclaimSpace() {
        guard !isClosed else { return }
        gaps.age()
        scheduleCompaction(goesOn: true)
        weighRangeDeletions()
        surveyDeletions()
    }

    private func weighRangeDeletions() {
        guard view.withLock({ $0.active }).hasRangeTombstones else { return }
        let state = (version: lastVersion.rawValue, flushedMark: flushedMark.load(ordering: .acquiring))
        guard work.withLock({ exchange(&$0.deletionsWeighedAt, with: state) }) != state else { return }
        background.submit(.flush) { [weak self] in
            guard let self, !isClosed else { return }
            let view = view.withLock { $0 }
            // Each such flush is followed by a merge of level 0, which little would not pay for.
            let bytes = view.tables.bytes(under: view.active.rangeTombstones)
            if bytes >= Double(options.memtableBytesMax / 4) { requestFlush() }
        }
    }

    private func surveyDeletions() {
        guard !options.disablesAutomaticCompaction, !work.withLock({ exchange(&$0.isSurveying, with: true) }) else {
            return
        }
        background.submit(.compaction) { [weak self] in
            guard let self, !isClosed else { return }
            defer { work.withLock { $0.isSurveying = false } }
            let survey = DeletionSurvey(of: self)
            // A table that cannot be read is reported by whoever needs it.
            if (try? survey.isMemtableDue()) == true { requestFlush() }
            try? survey.markTables()
            scheduleCompaction(goesOn: true)
        }
    }

    /// Notes that a read has passed `count` deletions, and takes them all to lie where that of `key` at `version` does.
    func notePassed(_ count: UInt64, deletionsLike key: BorrowedBytes, at version: UInt64, in tables: TableSet) {
        func hasIt(_ table: Table) -> Bool {
            let description = table.description
            return description.deletions > 0 && description.smallestVersion <= version
                && version <= description.largestVersion && table.range.contains(key)
        }
        for (number, level) in tables.levels.enumerated() {
            let table = number == 0 ? level.first(where: hasIt) : TableSet.table(over: key, in: level)
            guard let table, hasIt(table) else { continue }
            table.passedDeletions.add(count, ordering: .relaxed)
            return
        }
        passedInMemory.add(count, ordering: .relaxed)
    }
}
