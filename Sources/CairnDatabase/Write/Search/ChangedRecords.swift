import Algorithms
import CairnBSON

/// The records of a collection that were written since a search, for all statements of one evaluation.
///
/// Each statement is compared with them, and adds its own. They are gathered, sorted and read once for all.
final class ChangedRecords {
    private let prefix: [UInt8]
    private let since: RecentRecords.Mark
    /// ``RecentRecords/notedCount`` when they were last brought up to date.
    private var notedCount: Int
    private(set) var keys: Set<[UInt8]>
    /// All of `keys`, ascending, with the documents that are known; empty until somebody goes through them.
    private var sorted: [(key: [UInt8], document: Document?)] = []

    /// A longer document is read each time, which bounds what is kept.
    private static let keptBytesMax = 4 << 10

    /// Nil when they are not known, or many.
    init?(in prefix: [UInt8], after since: RecentRecords.Mark, of recent: RecentRecords, countMax: Int) {
        guard let keys = recent.changed(in: prefix, after: since, countMax: countMax) else { return nil }
        (self.prefix, self.since, self.keys, notedCount) = (prefix, since, keys, recent.notedCount)
    }

    /// Takes in what was written meanwhile.
    ///
    /// - Returns: false when they have to be gathered anew.
    func renew(in prefix: [UInt8], after since: RecentRecords.Mark, of recent: RecentRecords) -> Bool {
        guard prefix == self.prefix, since === self.since, recent.knowsAll(after: since),
            let written = recent.last(recent.notedCount - notedCount)
        else { return false }
        notedCount = recent.notedCount
        for key in written where key.starts(with: prefix) {
            let isNew = keys.insert(key).inserted
            guard !sorted.isEmpty else { continue }
            let place = sorted.partitioningIndex { ByteOrder.compare($0.key, key[...]) >= 0 }
            if isNew { sorted.insert((key, nil), at: place) } else { sorted[place].document = nil }
        }
        return keys.count <= RecentRecords.changedMax
    }

    /// Goes through those that are not deleted, in key order.
    func forEachDocument(in view: ReadView, _ body: ([UInt8], Document) throws -> Void) throws {
        if sorted.isEmpty { sorted = keys.sorted { ByteOrder.compare($0, $1[...]) < 0 }.map { ($0, nil) } }
        for place in sorted.indices {
            let (key, known) = sorted[place]
            guard let document = try known ?? view.get(key[...]).map({ Document(trusted: $0) }) else { continue }
            if known == nil, document.byteCount <= Self.keptBytesMax { sorted[place].document = document }
            try body(key, document)
        }
    }
}
