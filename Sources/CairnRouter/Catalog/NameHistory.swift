import CairnBSON
import CairnBase
import CairnProtocol
import CairnScheduling

/// The groups of the collections that have had a name lately, as far as its present collection would not ask them.
///
/// A group remembers the numbered writes that it has carried out, whatever has become of their collections. A client
/// may try one again when the name stands for another collection, in other groups, or for none. So before a collection
/// loses its name, ``CatalogCollections/names`` gets
/// `{_id: "database.name", homes: [[group, …], …], last: id, until}`.
struct FormerHomes {
    /// For how long clients may try a write again.
    static let retriesMilliseconds: Int64 = 30 * 60_000
    private static let sessionsMax = 10_000

    /// The collection that has the name, and since when.
    private let holder: (id: CollectionID, since: Version)?
    private(set) var groups: Set<GroupID> = []
    private var until: Int64 = 0
    /// For each session, a write that these groups were asked about. They knew no later one, and take none any more.
    private var asked: [SessionStamp: Int64] = [:]

    /// - Parameter note: What the meta group has under the name.
    init(_ note: Document?, of present: CollectionDescriptor?, now: Int64) {
        holder = present.map { ($0.id, $0.readableSince) }
        guard case .date(let until)? = note?["until"], until > now else { return }
        self.until = until
        // With the same groups a statement comes to the one that has its record.
        let homes = (note?["homes"]?.asArray ?? []).map(\.groups).filter { $0 != present?.groups }
        groups = Set(homes.joined())
    }

    func precede(_ descriptor: CollectionDescriptor) -> Bool {
        holder?.id == descriptor.id && holder?.since == descriptor.readableSince
    }

    /// Whether a try of this write may have gone to the groups.
    func mayHave(_ stamp: SessionStamp, now: @autoclosure () -> Int64) -> Bool {
        !groups.isEmpty && stamp.transactionNumber <= asked[stamp.session] ?? .max && now() < until
    }

    mutating func noteAsked(about stamp: SessionStamp) {
        if asked.count >= Self.sessionsMax { asked = [:] }
        asked[stamp.session] = stamp.transactionNumber
    }
}

/// Records and remembers the ``FormerHomes`` of names.
final class NameHistory: RouterPart {
    private let store: CatalogStore
    /// The former homes of the names that numbered writes have gone to.
    private var known: [Namespace: FormerHomes] = [:]

    var caller: GroupCaller { store.caller }

    init(_ store: CatalogStore) { self.store = store }

    func forget(_ namespace: Namespace) { known[namespace] = nil }

    /// Takes in that the former groups of a collection's name were asked about a write.
    func noteAsked(about stamp: SessionStamp, to namespace: Namespace, _ present: CollectionDescriptor) {
        if known[namespace]?.precede(present) == true { known[namespace]?.noteAsked(about: stamp) }
    }

    /// To be called before collections are renamed, replaced or dropped.
    func noteHomes(of collections: [CollectionDescriptor], _ context: CommandContext) async throws(QueryError) {
        guard !collections.isEmpty else { return }
        let until = Value.date(milliseconds: clock.wallMilliseconds + FormerHomes.retriesMilliseconds)
        let statements = collections.map { collection -> Document in
            // What was done in the original of a copy may be known to any one group.
            let isAnywhere = collection.hasFormerWrites(by: clock) || collection.groups == [Chunk.nobody]
            let homes = isAnywhere ? layout.dataGroups.map { [$0] } : [collection.groups]
            let change: Document = [
                "$addToSet": ["homes": ["$each": .array(BSONArray(homes.map { Value($0) }))]],
                "$set": ["last": .int64(Int64(collection.id.rawValue))], "$max": ["until": until],
            ]
            return ["q": ["_id": .text(collection.namespace)], "u": .document(change), "upsert": true]
        }
        try await store.write(.update, CatalogCollections.names, statements, context)
    }

    /// The groups that may have carried out a try of this write for another collection of that name.
    func formerHomes(
        of namespace: Namespace, _ present: CollectionDescriptor?, for stamp: SessionStamp, _ context: CommandContext
    ) async throws(QueryError) -> Set<GroupID> {
        if let present, let known = known[namespace], known.precede(present) {
            return known.mayHave(stamp, now: clock.wallMilliseconds) ? known.groups : []
        }
        let body = FindBody(filter: ["_id": .text(namespace.description)]).document
        let note = try await store.ask(.find, CatalogCollections.names, body: body, context).documents.first
        let homes = FormerHomes(note, of: present, now: clock.wallMilliseconds)
        if let last = note?["last"], last.int64Exactly != present.map({ Int64($0.id.rawValue) }) {
            try await fence(last, context)
        }
        if present != nil { known[namespace] = homes }
        return homes.groups
    }

    /// Sees to it that the groups of the collection with that number take no write under a name that it has lost. The
    /// router that renames it tells them, but may be slow or gone.
    func fence(_ id: Value, _ context: CommandContext) async throws(QueryError) {
        guard let entry = try await store.entry(matching: ["_id": id], context),
            entry.state == .ready || entry.state == .copying
        else { return }
        try await store.install(entry.descriptor, context)
    }

    /// Whether all tries of the command, if there were others, have gone to this collection.
    func concernsOnly(_ descriptor: CollectionDescriptor, _ namespace: Namespace, _ command: ClientCommand) -> Bool {
        guard let stamp = command.session else { return command.routersStamp == nil }
        guard let known = known[namespace], known.precede(descriptor) else { return false }
        return !known.mayHave(stamp, now: clock.wallMilliseconds)
    }
}

extension CollectionDescriptor {
    /// Whether writes that the groups of another collection have carried out may be tried again on this one, which
    /// replaced it.
    func hasFormerWrites(by clock: any Scheduler) -> Bool {
        retriesUntil.map { $0 > clock.wallMilliseconds } ?? false
    }
}
