import CairnProtocol

/// The values of a collection's unique indexes that writes have taken, given up or locked since some moment.
///
/// Safety (`@unchecked Sendable`): other threads only carry it back to its loop.
final class ValueJournal: @unchecked Sendable {
    enum Note: Sendable {
        case one(ArraySlice<UInt8>)
        case many(UniqueBulk)

        var count: Int { if case .many(let bulk) = self { bulk.entries.count } else { 1 } }

        fileprivate var byteCount: Int {
            switch self {
            case .one(let value): value.count + 128
            case .many(let bulk): bulk.entries.byteCount
            }
        }
    }

    fileprivate let collection: CollectionID
    fileprivate(set) var notes: [Note] = []
    fileprivate var byteCount = 0

    fileprivate init(_ collection: CollectionID) { self.collection = collection }
}

/// The journals of one term. Each is kept for as long as the write that it is for holds it, however that ends.
struct ValueJournals {
    private struct Kept { weak var journal: ValueJournal? }

    /// One that has more is given up.
    private static let bytesMax = 64 << 20

    private var kept: [Kept] = []

    var isEmpty: Bool { kept.isEmpty }

    mutating func begin(in collection: CollectionID) -> ValueJournal {
        let journal = ValueJournal(collection)
        kept.append(Kept(journal: journal))
        return journal
    }

    /// Whether it has been told of everything since it began.
    func isWhole(_ journal: ValueJournal) -> Bool { kept.contains { $0.journal === journal } }

    mutating func note(_ note: ValueJournal.Note, in collection: CollectionID, except own: ValueJournal? = nil) {
        kept.removeAll { $0.journal?.byteCount ?? .max > Self.bytesMax }
        for journal in kept.compactMap(\.journal) where journal.collection == collection && journal !== own {
            journal.notes.append(note)
            journal.byteCount += note.byteCount
        }
    }
}
