import CairnBSON
import CairnBase
import CairnProtocol
import CairnStorage
import Synchronization

/// The columns that scans have made of documents, for as long as nobody writes to their stretches; see <doc:Columns>.
///
/// One serves all groups of a node. No event loop takes its lock.
public final class ColumnCache: Sendable {
    /// Names a segment as a stretch has had it since a version.
    struct Address {
        let layout: ScanLayout
        let stretch: Int
        /// ``RangeWatch/lastChange(ofPart:)`` of the stretch.
        let version: Version
        /// How many segments of the stretch come before it.
        var ordinal = 0
    }

    private struct Source: Hashable {
        let engine: ObjectIdentifier
        let collection: CollectionID
    }

    /// What is kept of one collection in one engine.
    private struct Entry {
        let layout: ScanLayout
        var stretches: [(version: Version, segments: [ColumnSegment])]
        /// When each column was last asked for.
        var uses: [ColumnPath: UInt64] = [:]
        /// Paths whose values were too many and too long for a column.
        var wide: Set<ColumnPath> = []
        var lastUse: UInt64 = 0
        var bytes = 0

        init(_ layout: ScanLayout) {
            self.layout = layout
            stretches = layout.stretches.map { _ in (.zero, []) }
        }

        mutating func remove(_ path: ColumnPath) {
            uses[path] = nil
            for stretch in stretches.indices {
                for place in stretches[stretch].segments.indices {
                    bytes -= stretches[stretch].segments[place].columns.removeValue(forKey: path)?.byteCount ?? 0
                }
            }
        }

        mutating func reset(_ stretch: Int, to version: Version) {
            for segment in stretches[stretch].segments {
                bytes -= segment.columns.values.reduce(segment.ownByteCount) { $0 + $1.byteCount }
            }
            stretches[stretch] = (version, [])
        }
    }

    private struct Contents {
        var entries: [Source: Entry] = [:]
        var clock: UInt64 = 0
        /// What the block cache knows of.
        var pinnedBytes = 0

        var bytes: Int { entries.values.reduce(0) { $0 + $1.bytes } }

        mutating func tick() -> UInt64 {
            clock += 1
            return clock
        }

        func source(of layout: ScanLayout) -> Source? { entries.first { $0.value.layout === layout }?.key }
    }

    /// Each write to an engine is compared with the layouts of its collections.
    private static let collectionsOfEngineMax = 16
    /// Of one collection, whatever paths its clients make up.
    private static let pathsMax = 256

    /// Rows of a segment.
    let rowsMax: Int
    private let bytesMax: Int
    private let blocks: BlockCache?
    private let contents = Mutex(Contents())

    /// Takes up to a quarter of a block cache's room from it.
    public convenience init(within blocks: BlockCache) { self.init(bytesMax: blocks.capacityBytes / 4, blocks: blocks) }

    package init(bytesMax: Int = 64 << 20, rowsMax: Int = Column.rowsMax, blocks: BlockCache? = nil) {
        (self.bytesMax, self.rowsMax, self.blocks) = (bytesMax, rowsMax, blocks)
    }

    /// About what it holds.
    public var byteCount: Int { contents.withLock { $0.pinnedBytes } }

    /// The stretches by which the collection is scanned. New ones take the place of all that was kept of it.
    func layout(of collection: CollectionState, in engine: Engine, rowsMin: Int) throws -> ScanLayout {
        let source = Source(engine: ObjectIdentifier(engine), collection: collection.id)
        let known = change { contents in
            // Those of collections that were dropped, and of engines that are gone.
            contents.entries = contents.entries.filter { !$0.value.layout.watch.hasEnded }
            let now = contents.tick()
            contents.entries[source]?.lastUse = now
            return contents.entries[source]?.layout
        }
        if let known, known.epoch == collection.epoch, try !known.isOutgrown(in: engine) { return known }
        let layout = try ScanLayout(collection, in: engine, rowsMin: rowsMin)
        change { contents in
            let others = contents.entries.filter { $0.key.engine == source.engine && $0.key != source }
            if others.count >= Self.collectionsOfEngineMax {
                if let oldest = others.min(by: { $0.value.lastUse < $1.value.lastUse }) {
                    contents.entries[oldest.key] = nil
                }
            }
            var entry = Entry(layout)
            entry.lastUse = contents.tick()
            contents.entries[source] = entry
        }
        return layout
    }

    /// Says that a scan is about to ask for some columns.
    ///
    /// - Returns: false if one of them is known to be too wide.
    func use(_ paths: [ColumnPath], in layout: ScanLayout) -> Bool {
        change { contents in
            guard let source = contents.source(of: layout), var entry = contents.entries.removeValue(forKey: source)
            else { return true }
            defer { contents.entries[source] = entry }
            for path in paths { entry.uses[path] = contents.tick() }
            while entry.uses.count > Self.pathsMax, let oldest = entry.uses.min(by: { $0.value < $1.value }) {
                entry.remove(oldest.key)
                entry.wide.remove(oldest.key)
            }
            return entry.wide.isDisjoint(with: paths)
        }
    }

    /// The share of a collection's stretches that a scan of some columns would have to read.
    func uncachedShare(of paths: [ColumnPath], _ collection: CollectionState, in engine: Engine) -> Double {
        contents.withLock { contents in
            guard let entry = contents.entries[Source(engine: ObjectIdentifier(engine), collection: collection.id)],
                entry.layout.epoch == collection.epoch
            else { return 1 }
            let lacking = entry.stretches.indices.count { place in
                let (version, segments) = entry.stretches[place]
                guard version == entry.layout.watch.lastChange(ofPart: place), let last = segments.last else {
                    return true
                }
                return !paths.allSatisfy { last.columns[$0] != nil }
            }
            return Double(lacking) / Double(entry.stretches.count)
        }
    }

    func noteWide(_ path: ColumnPath, in layout: ScanLayout) {
        change { contents in
            guard let source = contents.source(of: layout), contents.entries[source]?.uses[path] != nil else { return }
            contents.entries[source]?.wide.insert(path)
        }
    }

    /// The segment, with whatever columns are kept of it.
    func segment(at address: Address) -> ColumnSegment? {
        contents.withLock { contents in
            guard let source = contents.source(of: address.layout),
                let (version, segments) = contents.entries[source]?.stretches[address.stretch],
                version == address.version, address.ordinal < segments.count
            else { return nil }
            return segments[address.ordinal]
        }
    }

    /// Keeps the columns of a segment, if there is room beside those in `use`. So a scan of more than fits keeps its
    /// beginning, where it would else push out each segment just before the next scan asks for it.
    func add(_ segment: ColumnSegment, at address: Address, beside use: [ColumnPath]) {
        change { contents in
            guard let source = contents.source(of: address.layout) else { return }
            let bytes = segment.columns.values.reduce(segment.ownByteCount) { $0 + $1.byteCount }
            if let kept = contents.entries[source]?.stretches[address.stretch].version, kept < address.version {
                contents.entries[source]?.reset(address.stretch, to: address.version)
            }
            while contents.bytes + bytes > bytesMax {
                guard Self.evict(from: &contents, sparing: use, of: source) else { return }
            }
            guard var entry = contents.entries.removeValue(forKey: source) else { return }
            defer { contents.entries[source] = entry }
            let count = entry.stretches[address.stretch].segments.count
            guard entry.stretches[address.stretch].version == address.version, address.ordinal <= count else { return }
            if address.ordinal == count {
                var bare = segment
                bare.columns = [:]
                entry.stretches[address.stretch].segments.append(bare)
                entry.bytes += bare.ownByteCount
            }
            // What is not among `uses` would never be evicted.
            for (path, column) in segment.columns where entry.uses[path] != nil {
                let old = entry.stretches[address.stretch].segments[address.ordinal].columns.updateValue(
                    column, forKey: path)
                entry.bytes += column.byteCount - (old?.byteCount ?? 0)
            }
        }
    }

    /// Removes the column that was asked for longest ago, or a collection that has none left; false if there is none.
    private static func evict(from contents: inout Contents, sparing paths: [ColumnPath], of own: Source) -> Bool {
        var oldest: (use: UInt64, source: Source, path: ColumnPath?)?
        for (source, entry) in contents.entries {
            var candidates: [(ColumnPath?, UInt64)] = entry.uses.map { ($0.key, $0.value) }
            if source == own {
                candidates.removeAll { $0.0.map(paths.contains) == true }
            } else if candidates.isEmpty {
                candidates = [(nil, entry.lastUse)]
            }
            for (path, use) in candidates where use < oldest?.use ?? .max { oldest = (use, source, path) }
        }
        guard let oldest else { return false }
        if let path = oldest.path {
            contents.entries[oldest.source]?.remove(path)
            contents.entries[oldest.source]?.wide.remove(path)
        } else {
            contents.entries[oldest.source] = nil
        }
        return true
    }

    /// Tells the block cache what has come of it.
    private func change<Result: Sendable>(_ body: (inout Contents) -> Result) -> Result {
        contents.withLock { contents in
            let result = body(&contents)
            let bytes = contents.bytes
            blocks?.pin(bytes - contents.pinnedBytes)
            contents.pinnedBytes = bytes
            return result
        }
    }
}
