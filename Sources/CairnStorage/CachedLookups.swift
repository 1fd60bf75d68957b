/// Lookups of many keys in memory, which take their steps together.
///
/// A lookup by itself spends most of its time waiting for memory: the filter, the index, the cache's table, the block and the
/// entries in it all lie in different places, and each place is known only once the last one was read. So here all lookups take
/// a step one after the other, and the processor fetches what one will read next while the others take theirs.
///
/// As in ``Engine/find(_:at:in:mode:recent:_:)`` the sources are asked from the newest to the oldest, and the first that says
/// anything about a key decides.
struct CachedLookups {
    /// A key that no source has decided so far.
    private struct Wanted {
        let key: BorrowedBytes
        let hash: UInt64
        /// Its place among the answers.
        let answer: Int
        var isDecided = false
    }

    /// The block of a table that a key would be in. Trivial to copy, like all that there is one of for each key.
    private struct Place {
        let wanted: Int
        /// Which of ``readers`` has the block.
        let reader: Int
        let block: BlockHandle
        /// The table's newest range deletion over the key.
        let deletedAt: UInt64
    }

    /// A search in such a block.
    private struct Reading {
        let place: Place
        var search: BlockSearch
    }

    private let version: UInt64
    private let expectsAll: Bool
    private var wanted: [Wanted]
    private var answers: [CachedRead]
    /// The tables that are being asked.
    private var readers: [TableReader] = []
    private var places: [Place] = []
    private var readings: [Reading] = []
    /// The blocks of the readings.
    private var blocks: [ArraySlice<UInt8>] = []
    private var tally = LookupTally()

    /// The answers for `keys`, in their order.
    ///
    /// - Parameter expectsAll: see ``Engine/multiGetCached(_:at:expectsAll:)``.
    /// - Throws: ``StorageError`` with code `corruption`.
    static func answers(
        for keys: [ArraySlice<UInt8>], at version: UInt64, expectsAll: Bool, in view: ReadView,
        _ counts: borrowing LookupCounts
    ) throws(StorageError) -> [CachedRead] {
        // Safety: the keys' bytes are lent for as long as the lookups are under way, and nothing changes the array.
        defer { extendLifetime(keys) }
        var lookups = CachedLookups(keys, at: version, expectsAll)
        defer { counts.add(lookups.tally) }
        try lookups.run(in: view)
        return lookups.answers
    }

    private init(_ keys: [ArraySlice<UInt8>], at version: UInt64, _ expectsAll: Bool) {
        self.version = version
        self.expectsAll = expectsAll
        answers = [CachedRead](repeating: .value(nil), count: keys.count)
        wanted = []
        wanted.reserveCapacity(keys.count)
        for (answer, slice) in keys.enumerated() {
            let key = slice.withBorrowedBytes { $0 }
            wanted.append(Wanted(key: key, hash: BloomFilter.hash(key), answer: answer))
        }
        // In their order they come to one table after the other.
        wanted.sort { $0.key.compare($1.key) < 0 }
        places.reserveCapacity(keys.count)
        readings.reserveCapacity(keys.count)
        blocks.reserveCapacity(keys.count)
        tally.lookups = UInt64(keys.count)
    }

    private mutating func run(in view: ReadView) throws(StorageError) {
        ask(view.active)
        for frozen in view.frozen { ask(frozen.memtable) }
        let deepest = view.tables.deepestLevel
        for (number, level) in view.tables.levels.enumerated() where !level.isEmpty {
            // A key that is somewhere and not above is here: its filter could only say so.
            let asksFilter = !expectsAll || number < deepest
            if number > 0 {
                var next = 0
                while next < wanted.count {
                    let place = TableSet.firstTable(notBefore: wanted[next].key, in: level)
                    guard place < level.count else { break }
                    let own = keys(in: level[place].range, from: next)
                    try findPlaces(of: own, in: level[place], asksFilter)
                    next = own.upperBound
                }
                try readPlaces()
            } else {
                for table in level {
                    try findPlaces(of: keys(in: table.range, from: 0), in: table, asksFilter)
                    try readPlaces()
                }
            }
            if wanted.isEmpty { return }
        }
    }

    /// The places of those wanted, from one on, that lie in a range.
    private func keys(in range: KeyRange, from start: Int) -> Range<Int> {
        var lower = start
        while lower < wanted.count, range.isAfter(wanted[lower].key) { lower &+= 1 }
        var upper = lower
        while upper < wanted.count, !range.isBefore(wanted[upper].key) { upper &+= 1 }
        return lower..<upper
    }

    private mutating func ask(_ memtable: any Memtable) {
        if wanted.isEmpty { return }
        for (index, found) in memtable.find(wanted.map(\.key), at: version).enumerated() {
            decide(index, by: found.entry, found.deletedAt)
        }
        forgetDecided()
    }

    /// Takes what a source says about a key, if it says anything.
    @inline(__always)
    private mutating func decide(_ index: Int, by entry: FoundEntry?, _ deletedAt: UInt64) {
        if let entry {
            if entry.version >= deletedAt { answers[wanted[index].answer] = .value(entry.value) }
        } else if deletedAt == 0 {
            return
        }
        wanted[index].isDecided = true
    }

    private mutating func forgetDecided() { wanted.removeAll { $0.isDecided } }

    // MARK: - Tables

    /// Finds out where a table would have some of the keys, unless its filter rules them out.
    private mutating func findPlaces(
        of own: Range<Int>, in table: Table, _ asksFilter: Bool
    ) throws(StorageError) {
        if own.isEmpty { return }
        let reader: TableReader
        do throws(StorageError) {
            reader = try table.reader(.cacheOnly)
        } catch {
            guard error.code == .wouldNeedDisk else { throw error }
            for index in own where table.mayHave(wanted[index].key) { postpone(index) }
            return
        }
        readers.append(reader)
        if asksFilter { for index in own { reader.prefetchFilter(wanted[index].hash) } }
        let hasTombstones = table.description.rangeTombstones > 0
        for index in own where table.mayHave(wanted[index].key) {
            let place = try place(of: index, in: reader, readers.count &- 1, hasTombstones, asksFilter)
            if let place { places.append(place) }
        }
    }

    @inline(__always)
    private mutating func place(
        of index: Int, in reader: TableReader, _ number: Int, _ hasTombstones: Bool, _ asksFilter: Bool
    ) throws(StorageError) -> Place? {
        let key = wanted[index].key
        let deletedAt = hasTombstones ? reader.tombstones.newest(over: key, at: version) : 0
        guard reader.hasEntries else {
            decide(index, by: nil, deletedAt)
            return nil
        }
        tally.tables &+= 1
        if asksFilter, !reader.mayHave(wanted[index].hash) {
            tally.filtered &+= 1
            decide(index, by: nil, deletedAt)
            return nil
        }
        guard let block = try reader.findBlock(key, version) else {
            pass(index, reader, deletedAt)
            return nil
        }
        reader.prefetchPlace(of: block)
        return Place(wanted: index, reader: number, block: block, deletedAt: deletedAt)
    }

    /// What is not in memory leaves the key without an answer: an older source must not give one.
    private mutating func postpone(_ index: Int) {
        answers[wanted[index].answer] = .needsDisk
        wanted[index].isDecided = true
    }

    /// The table has nothing of the key, though its filter let it pass.
    private mutating func pass(_ index: Int, _ reader: TableReader, _ deletedAt: UInt64) {
        if reader.hasFilter { tally.falsePositives &+= 1 }
        decide(index, by: nil, deletedAt)
    }

    /// Looks for the keys in the blocks that were found.
    private mutating func readPlaces() throws(StorageError) {
        defer {
            places.removeAll(keepingCapacity: true)
            readings.removeAll(keepingCapacity: true)
            blocks.removeAll(keepingCapacity: true)
            readers.removeAll(keepingCapacity: true)
            forgetDecided()
        }
        for place in places { readers[place.reader].prefetch(place.block) }
        for place in places {
            let reader = readers[place.reader]
            guard let block = reader.cachedBlock(place.block) else {
                postpone(place.wanted)
                continue
            }
            // Safety: `blocks` keeps the block as long as its search.
            guard let view = block.withBorrowedBytes({ BlockView($0) }) else {
                throw reader.malformed(place.block.offset)
            }
            blocks.append(block)
            readings.append(Reading(place: place, search: BlockSearch(view, wanted[place.wanted].key, version)))
        }
        search()
        for (number, reading) in readings.enumerated() {
            let place = reading.place
            switch reading.search.result {
            case .found(let entry, isKey: true):
                let start = blocks[number].startIndex + entry.valueOffset
                let value = entry.kind == .put ? blocks[number][start..<start + entry.valueCount] : nil
                decide(place.wanted, by: FoundEntry(version: entry.version, value: value), place.deletedAt)
            case .found, .behind: pass(place.wanted, readers[place.reader], place.deletedAt)
            case .malformed: throw readers[place.reader].malformed(place.block.offset)
            }
        }
    }

    /// Takes all searches to their ends, a step of each at a time.
    private mutating func search() {
        for index in readings.indices { readings[index].search.begin() }
        var running = readings.count
        while running > 0 {
            running = 0
            for index in readings.indices where !readings[index].search.isDone {
                readings[index].search.step()
                running &+= 1
            }
        }
    }
}
