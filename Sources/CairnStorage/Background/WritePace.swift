import CairnFiles
import Synchronization

/// Leaves the disk to others between the writes of a flush or a compaction.
///
/// Whoever syncs a log waits behind everything that the disk was given before. Tables written at full speed fill its queue
/// for as long as they take, and every commit of that time comes late. So a writer of tables takes a share of the disk's
/// time only (``EngineOptions/backgroundDiskShare``), measured by how long its own writes take, and less patience the more
/// others depend on its end.
///
/// Long values take no time to merge, so that their tables would have all of the disk as soon as there are arrears.
/// Beside short commits they keep to their share for longer, and the large writes that bring them wait instead.
struct WritePace {
    /// So much is read or written at once, as a rule and of long blocks beside short commits.
    static let pieceBytes = 1 << 20
    static let shortPieceBytes = 256 << 10
    static let longBlockBytes = 64 << 10

    /// Whether the block at hand has ``longBlockBytes`` or more.
    var isAtLongBlock = false

    /// Of the disk's time, above 0 and up to 1.
    private let share: Double
    /// From 0, nobody needs the tables soon, to 1, somebody waits for them.
    private let urgency: () -> Double
    /// See ``Engine/writePressure``. It begins where the urgency is full; at a half, no large document is taken.
    private let pressure: () -> Double
    /// Waits for so many seconds, or until there is a hurry.
    private let rest: (Double) -> Void
    private let rightOfWay: RightOfWay?
    private var lastEnd: ContinuousClock.Instant?

    init(
        share: Double, rightOfWay: RightOfWay? = nil, urgency: @escaping () -> Double,
        pressure: @escaping () -> Double = { 1 }, rest: @escaping (Double) -> Void
    ) {
        self.share = share
        self.rightOfWay = rightOfWay
        self.urgency = urgency
        self.pressure = pressure
        self.rest = rest
    }

    private var sparesShortCommits: Bool { isAtLongBlock && rightOfWay?.expectsShortCommit == true }

    var bytesAtOnce: Int { sparesShortCommits ? Self.shortPieceBytes : Self.pieceBytes }

    /// Notes a write that began at `start` and has just ended, and waits until the next one may begin.
    mutating func wrote(since start: ContinuousClock.Instant) {
        let end = ContinuousClock.now
        let making = lastEnd.map { max(0, (start - $0).inSeconds) } ?? 0
        let pause = Self.pause(
            after: (end - start).inSeconds, making: making, share: share,
            urgency: sparesShortCommits ? min(urgency(), 2 * pressure()) : urgency())
        if pause > 0 { rest(pause) }
        rightOfWay?.giveWay()
        lastEnd = ContinuousClock.now
    }

    /// Reads a long block in pieces, each of which counts like a write. A compaction takes one block from each of its
    /// tables before it writes anything, and with large documents that is more than a hundred megabytes.
    func read(_ count: Int, at offset: UInt64, from file: any ReadableFile) throws(FileError) -> [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(count)
        while bytes.count < count {
            var pace = self
            pace.isAtLongBlock = true
            let start = ContinuousClock.now
            let piece = try file.read(
                at: offset + UInt64(bytes.count), count: min(pace.bytesAtOnce, count - bytes.count))
            pace.wrote(since: start)
            bytes += piece
        }
        return bytes
    }

    /// How long to wait after a write of `writing` seconds, whose bytes took `making` seconds to make.
    static func pause(after writing: Double, making: Double, share: Double, urgency: @autoclosure () -> Double)
        -> Double
    {
        let forDisk = writing * (1 / share - 1)
        // What was spent on making the bytes left the disk alone already.
        guard forDisk > making else { return 0 }
        let patience = 1 - min(1, max(0, urgency()))
        // A disk that hangs is no reason to be slow afterwards.
        return max(0, min(forDisk * patience, pauseMax) - making)
    }

    private static let pauseMax = 0.05
}

extension Duration {
    fileprivate var inSeconds: Double { Double(components.seconds) + Double(components.attoseconds) / 1e18 }
}

extension Engine {
    /// How the tables of background work are written; nil where it may have the whole disk.
    func makePace(for kind: BackgroundWork) -> WritePace? {
        guard options.backgroundDiskShare < 1 else { return nil }
        return WritePace(
            share: options.backgroundDiskShare, rightOfWay: options.rightOfWay, urgency: { self.urgency(of: kind) },
            pressure: { self.writePressure }, rest: rest)
    }

    /// Nil where background work may have a whole processor.
    func makeProcessorPace(for kind: BackgroundWork) -> ProcessorPace? {
        guard options.backgroundDiskShare < 1, let processors = options.spareProcessors else { return nil }
        return ProcessorPace(share: { processors.share(for: kind) }, urgency: { self.urgency(of: kind) }, rest: rest)
    }

    private func rest(seconds: Double) { work.wait(seconds: seconds) { $0.isHurried } }

    private func urgency(of kind: BackgroundWork) -> Double {
        if work.withLock({ $0.isHurried }) || options.memoryBudget?.isShort == true { return 1 }
        let view = view.withLock { $0 }
        switch kind {
        case .flush:
            // Done before the next memtable is half full, there is never a second one that waits.
            return view.frozen.count > 1 ? 1 : 2 * Double(view.active.byteCount) / Double(activeBytesMax)
        case .compaction:
            let waiting = view.tables.levels[0].count - options.level0Trigger
            let picker = CompactionPicker(options: options)
            // A level that holds twice what it may is in arrears, too.
            let fullest = (1..<TableSet.levelCount - 1).lazy.map { picker.score(of: $0, in: view.tables) }.max() ?? 0
            return max(
                Double(waiting) / Double(max(1, options.level0SlowdownTrigger - options.level0Trigger)), fullest - 1)
        }
    }
}
