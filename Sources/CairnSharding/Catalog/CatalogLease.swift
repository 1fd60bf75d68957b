import CairnBSON
import CairnQuery

/// Says every other second that this router still is at work on entries of the catalog.
///
/// An entry in the middle of a change that nobody speaks for belongs to a router that is gone: whoever meets it undoes
/// the change (``Router/resumeCatalogWork()``). A renewal names epoch and state, so that a late one does nothing.
final class CatalogLease {
    private static let renewalNanoseconds: UInt64 = 2_000_000_000
    /// A renewal rewrites its entries. With longer ones than this, the next must not queue up behind it.
    private static let shortBytesMax = 256 << 10

    private let router: Router
    private var entries: [CatalogEntry] = []
    private var isEnded = false
    private var renewalsUnderWay = 0
    /// Whether a renewal was due, and was left out for the one under way.
    private var isOverdue = false

    init(_ router: Router) {
        self.router = router
        scheduleRenewal()
    }

    /// Speaks for an entry from now on, in place of an earlier one of the same collection.
    func hold(_ entry: CatalogEntry) {
        entries.removeAll { $0.descriptor.id == entry.descriptor.id }
        entries.append(entry)
    }

    func end() { isEnded = true }

    private func scheduleRenewal() {
        router.clock.schedule(afterNanoseconds: Self.renewalNanoseconds) { [weak self] in
            guard let self, !isEnded else { return }
            isOverdue = renewalsUnderWay > 0 && entries.contains { $0.descriptor.definitionBytes > Self.shortBytesMax }
            if !isOverdue { renew() }
            scheduleRenewal()
        }
    }

    private func renew() {
        let change: Document = ["$set": ["since": .date(milliseconds: router.clock.wallMilliseconds)]]
        let statements = entries.map { entry -> Document in
            ["q": .document(Router.filter(for: entry.descriptor, entry.state)), "u": .document(change)]
        }
        let catalog = CatalogCollections.collections
        let request = GroupRequest(.update, collection: catalog.id, epoch: catalog.epoch, documents: statements)
        var context = router.ownStep
        context.deadline = router.clock.nanoseconds + 2 * Self.renewalNanoseconds
        renewalsUnderWay += 1
        router.caller.start(Question(.meta, request, catalog), context) { [weak self] result in
            guard let self else { return }
            renewalsUnderWay -= 1
            if case .failure = result, exchange(&isOverdue, with: false), !isEnded { renew() }
        }
    }
}

/// A collection that is being copied, as a router has seen it first.
struct StandingCopy {
    let epoch: UInt64
    let since: Int64
    let seenAt: UInt64
}

extension Router {
    /// Whether nobody speaks any more for a collection that is being copied: its entry is old, or has stayed the same
    /// for as long before this router's eyes, as when a wall clock that ran ahead has dated it.
    func isAbandoned(_ entry: CatalogEntry) -> Bool {
        if clock.wallMilliseconds - entry.since > Router.abandonedAfterMilliseconds { return true }
        let id = entry.descriptor.id
        if let first = standing[id], first.epoch == entry.descriptor.epoch, first.since == entry.since {
            return clock.nanoseconds - first.seenAt > UInt64(Router.abandonedAfterMilliseconds) * 1_000_000
        }
        // To forget them costs ten seconds more.
        if standing.count >= 1_000 { standing = [:] }
        standing[id] = StandingCopy(epoch: entry.descriptor.epoch, since: entry.since, seenAt: clock.nanoseconds)
        return false
    }
}
