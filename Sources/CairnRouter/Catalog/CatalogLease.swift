import CairnBSON
import CairnProtocol

/// Says every other second that this router still is at work on entries of the catalog.
///
/// An entry in the middle of a change that nobody speaks for belongs to a router that is gone: whoever meets it undoes
/// the change (``CatalogUpkeep``). A renewal names epoch and state, so that a late one does nothing.
final class CatalogLease: RouterPart {
    private static let renewalNanoseconds: UInt64 = 2_000_000_000
    /// A renewal rewrites its entries. With longer ones than this, the next must not queue up behind it.
    private static let shortBytesMax = 256 << 10

    let caller: GroupCaller
    private var entries: [CatalogEntry] = []
    private var isEnded = false
    private var renewalsUnderWay = 0
    /// Whether a renewal was due, and was left out for the one under way.
    private var isOverdue = false

    init(_ caller: GroupCaller) {
        self.caller = caller
        scheduleRenewal()
    }

    /// Speaks for an entry from now on, in place of an earlier one of the same collection.
    func hold(_ entry: CatalogEntry) {
        entries.removeAll { $0.descriptor.id == entry.descriptor.id }
        entries.append(entry)
    }

    func end() { isEnded = true }

    private func scheduleRenewal() {
        clock.schedule(afterNanoseconds: Self.renewalNanoseconds) { [weak self] in
            guard let self, !isEnded else { return }
            isOverdue = renewalsUnderWay > 0 && entries.contains { $0.descriptor.definitionBytes > Self.shortBytesMax }
            if !isOverdue { renew() }
            scheduleRenewal()
        }
    }

    private func renew() {
        let change: Document = ["$set": ["since": .date(milliseconds: clock.wallMilliseconds)]]
        let statements = entries.map { entry -> Document in
            ["q": .document(CatalogStore.filter(for: entry.descriptor, entry.state)), "u": .document(change)]
        }
        let catalog = CatalogCollections.collections
        let request = GroupRequest(.update, collection: catalog.id, epoch: catalog.epoch, documents: statements)
        var context = caller.ownStep
        context.deadline = clock.nanoseconds + 2 * Self.renewalNanoseconds
        renewalsUnderWay += 1
        caller.start(GroupCall(.meta, request, catalog), context) { [weak self] result in
            guard let self else { return }
            renewalsUnderWay -= 1
            if case .failure = result, exchange(&isOverdue, with: false), !isEnded { renew() }
        }
    }
}

/// Tells for how long nobody has renewed an entry, by this router's monotonic clock. The date in the entry is by
/// another's wall clock, so only that it changes says anything.
struct CatalogLeaseWatch {
    private static let countMax = 10_000

    private var seen: [CollectionID: (epoch: UInt64, since: Int64, at: UInt64)] = [:]

    /// Milliseconds since this router first saw the entry as it is.
    mutating func silence(of entry: CatalogEntry, now: UInt64) -> Int64 {
        let (id, epoch) = (entry.descriptor.id, entry.descriptor.epoch)
        if let first = seen[id], first.epoch == epoch, first.since == entry.since {
            return Int64((now - first.at) / 1_000_000)
        }
        // To forget them only makes the wait longer.
        if seen.count >= Self.countMax { seen = [:] }
        seen[id] = (epoch, entry.since, now)
        return 0
    }
}
