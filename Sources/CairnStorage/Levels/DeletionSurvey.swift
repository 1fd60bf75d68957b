import Synchronization

/// Finds the memtable and the tables whose deletions are worth a merge that no write calls for.
///
/// A deletion is a few bytes however much it hides, so sizes do not show it. As in Pebble, the survey estimates what
/// the deletions of each table hide, and adds what reads have spent on passing them. A merge is due when that pays for
/// the bytes which it has to read, which bounds the writing that deletions cause. Only deletions count that all readers
/// see: the others would be written again with all that they hide.
struct DeletionSurvey {
    private let engine: Engine
    private let view: ReadView
    private let retained: RetainedVersions

    /// A merge may read so many bytes for each that it frees, and for each deletion that a read has passed.
    private static let bytesMergedPerByteFreed: UInt64 = 3
    private static let bytesMergedPerPass: UInt64 = 60
    /// Levels that are small enough for each of their tables to be read once.
    private static let smallLevels = 2

    /// What a survey has found in a table.
    struct Finding {
        let hiddenBytes: UInt64
        /// Whether all readers saw all of the table, so that another survey would find no more.
        let isFinal: Bool
    }

    /// What the last survey of the memtable depended on.
    struct MemtableState: Equatable {
        let seenByAll: UInt64
        let flushedMark: UInt64
        let isPaidByReads: Bool
    }

    init(of engine: Engine) {
        self.engine = engine
        retained = engine.retainedVersions()
        view = engine.view.withLock { $0 }
    }

    /// Whether the active memtable should be flushed for its deletions.
    ///
    /// One that fills within the history has none that count, so a busy engine gets no smaller tables by it.
    func isMemtableDue() throws(StorageError) -> Bool {
        let flushed = view.tables.all.lazy.map(\.description.largestVersion).max() ?? 0
        guard view.frozen.isEmpty, retained.isSeenByAll(flushed) else { return false }
        let enough = UInt64(engine.options.memtableBytesMax / 4)
        let state = MemtableState(
            seenByAll: min(retained.horizon, retained.pins.first ?? .max, engine.lastVersion.rawValue),
            flushedMark: engine.flushedMark.load(ordering: .acquiring),
            isPaidByReads: engine.passedInMemory.load(ordering: .relaxed) * Self.bytesMergedPerPass >= enough)
        guard engine.work.withLock({ exchange(&$0.surveyedMemtable, with: state) }) != state else { return false }
        let wanted = state.isPaidByReads ? 1 : enough
        return try bytesHidden(by: view.active.makeIterator(), upTo: wanted) >= wanted
    }

    /// Sets ``Table/isWorthMerging`` where it is so.
    func markTables() throws(StorageError) {
        let picker = CompactionPicker(options: engine.options)
        for (level, tables) in view.tables.levels.enumerated() where !tables.isEmpty {
            // Level 0 is merged as a whole.
            for merged in level == 0 ? [tables] : tables.map({ [$0] }) {
                guard !merged.contains(where: { $0.isWorthMerging.load(ordering: .relaxed) }) else { continue }
                var paid: UInt64 = 0
                for table in merged { paid += try bytesPaid(by: table, at: level) }
                guard paid >= merged.reduce(0, { $0 + $1.description.byteCount }) else { continue }
                let compaction = picker.collection(of: merged[0], at: level, view.tables)
                guard try paid >= engine.mergePlan(of: compaction, retained).byteCount else { continue }
                for table in merged { table.isWorthMerging.store(true, ordering: .relaxed) }
            }
        }
    }

    /// How many bytes of merging the deletions of a table pay for. It is read for that twice at most.
    private func bytesPaid(by table: Table, at level: Int) throws(StorageError) -> UInt64 {
        let description = table.description
        guard description.deletions + description.rangeTombstones > 0,
            retained.isSeenByAll(description.smallestVersion)
        else { return 0 }
        let paidByReads = table.passedDeletions.load(ordering: .relaxed) * Self.bytesMergedPerPass
        let isFinal = retained.isSeenByAll(description.largestVersion)
        var finding = table.finding.withLock { $0 }
        if description.deletions > 0, finding.map({ isFinal && !$0.isFinal }) ?? true,
            isFinal && level < Self.smallLevels
                || paidByReads + guessPaid(by: table, at: level) >= description.byteCount
        {
            let hidden = try bytesHidden(by: table.reader().makeIterator(.passing))
            finding = Finding(hiddenBytes: hidden, isFinal: isFinal)
            table.finding.withLock { $0 = finding }
        }
        var hidden = finding?.hiddenBytes ?? 0
        if description.rangeTombstones > 0 {
            let ranges = try table.reader().tombstones.removing { !retained.isSeenByAll($0.version) }
            hidden += UInt64(view.tables.bytes(under: ranges))
        }
        return hidden == 0 ? 0 : hidden * Self.bytesMergedPerByteFreed + paidByReads
    }

    /// What the deletions of a table would pay for if each hid an average entry of the table with the largest ones.
    private func guessPaid(by table: Table, at level: Int) -> UInt64 {
        let below = (level..<TableSet.levelCount).flatMap { view.tables.tables(in: $0, overlapping: table.range) }
        let entryBytes = below.lazy.map { $0.description.byteCount / max(1, $0.description.entries) }.max() ?? 0
        return table.description.deletions * entryBytes * Self.bytesMergedPerByteFreed
    }

    /// About how many bytes the deletions among `entries` and their former values have. Ever fewer of them are looked
    /// up, some hundred of a million.
    private func bytesHidden(by entries: InternalIterator, upTo enough: UInt64 = .max) throws(StorageError) -> UInt64 {
        var (bytes, count, nextSample): (UInt64, UInt64, UInt64) = (0, 0, 0)
        var bytesOfSample: UInt64 = 0
        var tally = LookupTally()
        try entries.seekToFirst()
        while entries.isValid, bytes < enough {
            if entries.kind == .delete, entries.version > 0, retained.isSeenByAll(entries.version) {
                if count == nextSample {
                    try engine.checkOpen()
                    let former = try Engine.find(entries.key, at: entries.version - 1, in: view, &tally)
                    bytesOfSample = UInt64(entries.key.count + (former.map { entries.key.count + $0.count } ?? 0))
                    nextSample += 1 + count / 8
                }
                bytes += bytesOfSample
                count += 1
            }
            try entries.next()
        }
        return bytes
    }
}

extension TableSet {
    /// About how much of the tables some range deletions cover.
    func bytes(under deleted: RangeTombstones) -> Double {
        var bytes = 0.0
        for table in levels.joined() {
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
