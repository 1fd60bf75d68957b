import CairnBase
import CairnFiles
import CairnRaft

/// Copying forward: what groups still need of an old segment is written again at the end, so that the segment can go.
extension SharedLog {
    /// What a read counts for at least. So it is also the widest gap that is cheaper to read than to leave out.
    static let bytesOfRead = 8 << 10
    /// What an entry counts for at least: each is checked, framed and entered in the directory.
    static let bytesOfEntry = 1 << 10

    /// Entries of one group that follow each other and lie close together in a segment; one read fetches them.
    private struct Run {
        let first: LogIndex
        var places: [EntryPlace] = []
        private var bytes = 0

        init(first: LogIndex) { self.first = first }

        var cost: Int { max(bytes, SharedLog.bytesOfRead) }

        /// The bytes between its end and `place`; nil if that entry is not part of it.
        func gap(to place: EntryPlace, at index: LogIndex) -> Int? {
            guard let last = places.last, index == first + places.count, bytes < SharedLog.spanBytesMax else {
                return nil
            }
            let gap = Int(place.offset) - Int(last.offset) - last.recordBytes
            return (0..<SharedLog.bytesOfRead).contains(gap) ? gap : nil
        }

        mutating func append(_ place: EntryPlace, after gap: Int) {
            places.append(place)
            bytes += max(gap + place.recordBytes, SharedLog.bytesOfEntry)
        }
    }

    /// What one group has to have written again.
    private struct Holding {
        let group: GroupID
        let incarnation: UInt32
        let record: StateRecord
        let runs: [Run]
    }

    /// Writes again, at the end, what `segment` holds and some group needs: entries, hard states, purge points.
    ///
    /// - Returns: false when it has stopped at `bytesMax`; the next call goes on from there.
    @discardableResult
    func copyForward(
        from segment: LogSegment, _ state: inout WriterState, bytesMax: Int = .max
    ) throws(SharedLogError) -> Bool {
        var bytesLeft = bytesMax
        for group in directory.withLock({ $0.groups.keys.sorted() }) where bytesLeft > 0 {
            guard let holding = holding(of: group, in: segment, bytesMax: bytesLeft) else { continue }
            try stageRecord(.state, group, holding.incarnation, bytes: StateRecord.byteCount, &state) {
                holding.record.append(to: &$0)
            }
            state.updates.append(.state(group, holding.incarnation, holding.record, segment: state.number))
            for run in holding.runs where try relocate(run, of: holding, &state) { bytesLeft -= run.cost }
        }
        try flush(&state)
        try sync(&state)
        return bytesLeft > 0
    }

    /// Nil if the group needs nothing of `segment`. It keeps no hold on the group's places, or the next change of one
    /// would copy them all.
    private func holding(of group: GroupID, in segment: LogSegment, bytesMax: Int) -> Holding? {
        let hasEntries = segment.live[group] != nil
        guard let records = directory.withLock({ $0.groups[group] }), !records.isDestroyed,
            hasEntries || records.hardStateSegment == segment.number || records.baseSegment == segment.number
                || records.recordedBase != records.base
        else { return nil }
        return Holding(
            group: group, incarnation: records.incarnation,
            record: StateRecord(hardState: records.hardState, base: records.base, damage: records.damage),
            runs: hasEntries ? Self.runs(of: records, in: segment.number, bytesMax: bytesMax) : [])
    }

    /// The group's entries in `segment`, until they cost `bytesMax`.
    private static func runs(of records: GroupRecords, in segment: UInt32, bytesMax: Int) -> [Run] {
        var runs: [Run] = []
        var cost = 0
        for (offset, place) in records.places.enumerated() where place.segment == segment {
            guard cost < bytesMax else { break }
            let index = records.base.index + 1 + offset
            let gap = runs.last?.gap(to: place, at: index)
            if gap == nil { runs.append(Run(first: index)) } else { cost -= runs[runs.count - 1].cost }
            runs[runs.count - 1].append(place, after: gap ?? 0)
            cost += runs[runs.count - 1].cost
        }
        return runs
    }

    /// - Returns: false when none of the entries can be read.
    private func relocate(_ run: Run, of holding: Holding, _ state: inout WriterState) throws(SharedLogError) -> Bool {
        let together = try? read(run.places, of: holding.group)
        var hasMoved = false
        for (offset, place) in run.places.enumerated() {
            // One by one after an error, so that only the entry that is damaged stays behind.
            let entry = together?[offset] ?? (try? read([place], of: holding.group).first)
            guard let entry, entry.index == run.first + offset else {
                noteUnreadable(run.first + offset, at: place, of: holding)
                continue
            }
            try stageCopy(of: entry, for: holding, &state)
            hasMoved = true
        }
        return hasMoved
    }

    /// The damage is this group's alone; the others' records move on.
    private func noteUnreadable(_ index: LogIndex, at place: EntryPlace, of holding: Holding) {
        directory.withLock { directory in
            guard directory.groups[holding.group]?.incarnation == holding.incarnation else { return }
            directory.groups[holding.group]!.damage = GroupDamage(
                file: directoryPath + "/" + Self.segmentName(place.segment), offset: place.offset,
                hardStateIsLost: false, reason: "entry \(index) cannot be read")
        }
    }

    private func stageCopy(of entry: Entry, for holding: Holding, _ state: inout WriterState) throws(SharedLogError) {
        let bytes = EntryRecord.headBytes + entry.payload.count
        try stageRecord(.relocatedEntry, holding.group, holding.incarnation, bytes: bytes, &state) {
            EntryRecord.append(entry, to: &$0)
        }
        let offset = state.segment.nextPosition - UInt64(recordBytes(bodyBytes: bytes, state))
        let target = EntryPlace(
            term: entry.term, segment: state.number, offset: offset, payloadBytes: entry.payload.count,
            isSealed: state.segment.cipher != nil)
        state.updates.append(.relocated(holding.group, holding.incarnation, entry.index, target))
    }
}
