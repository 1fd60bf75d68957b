import CairnBase
import CairnProtocol
import CairnStorage

/// What a leader knows of the totals of its collections, the open batch included.
///
/// Those of a collection that comes from before there were totals are not known until somebody has counted it, which
/// takes as long as that takes while writes go on. So the ledger notes what changes meanwhile: what was counted at a
/// version, and what has changed since that version, make the totals.
struct TotalsLedger {
    private struct Entry {
        /// The totals; where these are not known, what has changed since the entry was made.
        var totals = CollectionTotals()
        var isKnown: Bool
        /// Of totals that are not known: what had changed up to some versions, oldest first. Of those that are applied
        /// only the last is kept.
        var changes: [(version: Version, totals: CollectionTotals)] = []
    }

    /// A count that has begun.
    struct Recount: Sendable {
        fileprivate let ledger: UInt64
        fileprivate let changed: CollectionTotals
    }

    let era: UInt64
    /// Tells it from the ledgers of other terms, and from an earlier one of the same.
    private let number: UInt64
    private var entries: [CollectionID: Entry] = [:]
    /// Whose totals the open batch changes.
    private var changed: Set<CollectionID> = []
    /// What has gathered for one collection and is in no entry yet: most batches are about one.
    private var gathered: (collection: CollectionID, totals: CollectionTotals)?
    /// True once a batch of this term has named the era.
    private var isMarked = false

    /// Whose documents the open batch changes, and at which version that was last so of the others.
    private var written: [CollectionID] = []
    private var writtenAt: [CollectionID: Version] = [:]

    init(era: UInt64, number: UInt64) {
        self.era = era
        self.number = number
    }

    func has(_ collection: CollectionID) -> Bool { entries[collection] != nil }

    /// Takes a collection in, of which nothing has been written in this term.
    ///
    /// - Parameter totals: nil when they are not known.
    mutating func begin(_ collection: CollectionID, _ totals: CollectionTotals?) {
        entries[collection] = Entry(totals: totals ?? CollectionTotals(), isKnown: totals != nil)
    }

    /// Has the totals of a collection written with the next batch, whatever that changes.
    mutating func setChanged(_ collection: CollectionID) { changed.insert(collection) }

    /// Forgets a collection that is dropped.
    mutating func remove(_ collection: CollectionID) {
        if gathered?.collection == collection { gathered = nil }
        entries[collection] = nil
        writtenAt[collection] = nil
        changed.remove(collection)
    }

    /// Notes what a change does to a collection that was taken in.
    @inline(__always)
    mutating func add(_ collection: CollectionID, documents: Int, bytes: Int) {
        if gathered?.collection != collection {
            fold()
            gathered = (collection, CollectionTotals())
        }
        gathered!.totals.documents += Int64(documents)
        gathered!.totals.bytes += Int64(bytes)
    }

    private mutating func fold() {
        guard let (collection, totals) = gathered else { return }
        gathered = nil
        if written.last != collection { written.append(collection) }
        guard totals != CollectionTotals() else { return }
        var entry = entries[collection] ?? Entry(isKnown: false)
        entry.totals = entry.totals + totals
        entries[collection] = entry
        changed.insert(collection)
    }

    /// Writes what has changed into a batch that is about to be closed.
    mutating func write(into batch: inout WriteBatch, at version: Version, applied: Version) {
        fold()
        for collection in written { writtenAt[collection] = version }
        written.removeAll(keepingCapacity: true)
        if !isMarked {
            isMarked = true
            batch.put(CollectionTotals.markKey, SystemKey.bytes(era)[...])
        }
        guard !changed.isEmpty else { return }
        // The same calls make the same bytes.
        for collection in changed.count == 1 ? Array(changed) : changed.sorted() {
            guard var entry = entries[collection] else { continue }
            if entry.isKnown {
                batch.put(CollectionTotals.key(collection), entry.totals.encoded(era: era)[...])
            } else {
                entry.changes.append((version, entry.totals))
                while entry.changes.count > 1, entry.changes[1].version <= applied { entry.changes.removeFirst() }
                entries[collection] = entry
            }
        }
        changed.removeAll(keepingCapacity: true)
    }

    /// When a document of the collection was last changed in this term; the largest version when the open batch does.
    func lastWrite(to collection: CollectionID) -> Version? {
        gathered?.collection == collection || written.contains(collection) ? .max : writtenAt[collection]
    }

    // MARK: - Counting anew

    /// Begins a count of what is applied. There is no need for one where the totals are known.
    func beginRecount(of collection: CollectionID, applied: Version) -> Recount? {
        guard let entry = entries[collection] else { return Recount(ledger: number, changed: CollectionTotals()) }
        guard !entry.isKnown else { return nil }
        let before = entry.changes.last { $0.version <= applied }
        return Recount(ledger: number, changed: before?.totals ?? CollectionTotals())
    }

    /// Takes in what was counted.
    ///
    /// - Returns: the totals, which are known from now on; nil when the count is of no use any more.
    mutating func end(
        _ recount: Recount, of collection: CollectionID, counted: CollectionTotals
    ) -> CollectionTotals? {
        fold()
        guard recount.ledger == number, entries[collection]?.isKnown != true else { return nil }
        let since = (entries[collection]?.totals ?? CollectionTotals()) - recount.changed
        begin(collection, counted + since)
        return counted + since
    }
}
