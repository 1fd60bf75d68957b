/// The records that were written last, so that a search in applied state can be brought up to date.
struct RecentRecords: Sendable {
    /// Where a search began. What is written after it is kept while somebody holds the mark, up to a bound.
    final class Mark: Sendable {
        fileprivate let tip: UInt64
        fileprivate let position: TipPosition

        fileprivate init(tip: UInt64, position: TipPosition) { (self.tip, self.position) = (tip, position) }
    }

    private struct GivenMark { weak var mark: Mark? }

    /// Keys in one piece of memory: thousands of small ones that live for seconds would keep what lies between them in
    /// the heap from being used again.
    private struct Keys {
        var entries: [(position: TipPosition, end: Int)] = []
        var bytes: [UInt8] = []

        var isFull: Bool { entries.count >= RecentRecords.countMax || bytes.count >= RecentRecords.bytesMax }

        mutating func append(_ key: [UInt8], at position: TipPosition) {
            bytes.append(contentsOf: key)
            entries.append((position, bytes.count))
        }

        mutating func removeAll() {
            entries.removeAll(keepingCapacity: true)
            bytes.removeAll(keepingCapacity: true)
        }

        func key(at index: Int) -> ArraySlice<UInt8> {
            bytes[(index == 0 ? 0 : entries[index - 1].end)..<entries[index].end]
        }
    }

    /// Tells the tips of a replica apart. Each counts its positions anew, and a search may outlast one.
    private let tip: UInt64
    private var younger = Keys()
    /// Full ones, oldest first.
    private var older: [Keys] = []
    private var marks: [GivenMark] = []
    /// What was written up to this position may not be here any more.
    private var forgotten: TipPosition = 0
    /// Counts the keys that it was told of.
    private(set) var notedCount = 0

    private static let countMax = 8_192
    private static let bytesMax = 1 << 20
    /// A million keys, or 128 MiB of long ones.
    private static let olderMax = 128
    /// So many are looked at on a loop in a few milliseconds.
    static let changedMax = 2_048

    init(tip: UInt64 = 0) { self.tip = tip }

    /// One for which nothing more is kept than usual.
    func mark(at position: TipPosition) -> Mark { Mark(tip: tip, position: position) }

    mutating func keepAll(after position: TipPosition) -> Mark {
        if let last = marks.last?.mark, last.position == position { return last }
        if marks.count.isMultiple(of: 64) { marks.removeAll { $0.mark == nil } }
        let mark = mark(at: position)
        marks.append(GivenMark(mark: mark))
        return mark
    }

    /// Gives up what was kept for searches that have ended.
    mutating func trim() { _ = takeSpare() }

    private mutating func takeSpare() -> Keys? {
        let needed = marks.lazy.compactMap { $0.mark?.position }.min() ?? .max
        var spare: Keys?
        while older.count > 1, let last = older[0].entries.last?.position, last <= needed || older.count > Self.olderMax
        {
            forget(through: last)
            spare = older.removeFirst()
        }
        return spare
    }

    mutating func note(_ key: [UInt8], at position: TipPosition) {
        if younger.isFull {
            older.append(younger)
            younger = takeSpare() ?? Keys()
            younger.removeAll()
        }
        younger.append(key, at: position)
        notedCount += 1
    }

    /// The last keys that it was told of; nil when they are not at hand.
    func last(_ count: Int) -> [[UInt8]]? {
        guard count <= younger.entries.count else { return nil }
        return younger.entries.indices.suffix(count).map { Array(younger.key(at: $0)) }
    }

    func knowsAll(after mark: Mark) -> Bool { mark.tip == tip && mark.position >= forgotten }

    /// Takes in that records were written at `position` which it is not told of.
    mutating func forget(through position: TipPosition) { forgotten = max(forgotten, position) }

    /// Goes through the records of a collection that were written after `mark`, as often as each was, until `body`
    /// returns false.
    func forEach(in prefix: [UInt8], after mark: Mark, _ body: ([UInt8]) throws -> Bool) rethrows {
        for keys in [younger] + older.reversed() {
            for index in keys.entries.indices.reversed() {
                if keys.entries[index].position <= mark.position { return }
                let key = keys.key(at: index)
                if key.starts(with: prefix), try !body(Array(key)) { return }
            }
        }
    }

    /// The same records, each once; nil when they are not known, or too many for a loop.
    func changed(in prefix: [UInt8], after mark: Mark, countMax: Int) -> Set<[UInt8]>? {
        // Those of other collections have to be passed, too.
        guard knowsAll(after: mark), older.dropLast(4).last?.entries.last?.position ?? 0 <= mark.position else {
            return nil
        }
        var changed: Set<[UInt8]> = []
        forEach(in: prefix, after: mark) { key in
            changed.insert(key)
            return changed.count <= countMax
        }
        return changed.count <= countMax ? changed : nil
    }
}
