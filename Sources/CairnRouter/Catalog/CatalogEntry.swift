import CairnBSON
import CairnProtocol

/// A collection as the catalog in the meta group records it.
///
/// As a document: `{_id: id, ns: "database.name", db, epoch, state, since, descriptor, restore?}`. `_id` is the
/// collection's number, `ns` is unique, and every change is one conditional write of one document: it names the epoch
/// that it expects. So two routers that change a collection at once cannot both succeed, and a router that dies between
/// two steps leaves a state that says what was going on.
struct CatalogEntry {
    enum State: String {
        /// Clients may use it.
        case ready
        /// Its name is free again; what the groups hold of it is being deleted.
        case dropping
        /// It is the copy of another, or what `$out` writes, and is to take that one's place when it is whole.
        case filling
        /// It is copied while clients use it.
        case copying
        /// It takes no writes while the last of it is copied.
        case sealed
        /// Nobody owns its slots: its copy is about to take its place.
        case moving
    }

    var descriptor: CollectionDescriptor
    var state: State
    /// When the state was entered, in milliseconds since 1970, so that others can tell an abandoned change. Of a
    /// dropped collection that is to stay for a while: when that ends.
    var since: Int64
    /// The chunks to return to when a move is given up.
    var restore: [Chunk]

    init(_ descriptor: CollectionDescriptor, state: State = .ready, since: Int64, restore: [Chunk] = []) {
        self.descriptor = descriptor
        self.state = state
        self.since = since
        self.restore = restore
    }

    /// Whether a copy of it is to take its place, so that it cannot be changed.
    var isBeingCopied: Bool { state == .copying || state == .sealed || state == .moving }

    /// Whether clients have such a collection or view.
    var isClients: Bool { state != .dropping && state != .filling }

    /// What `ns` holds: the name, or for a dropped collection something that no name can be.
    var name: String {
        state == .dropping ? "dropped collection \(descriptor.id.rawValue)" : descriptor.namespace
    }

    var document: Document {
        // A dropped collection is only deleted, and of `restore` only the chunks are read.
        let stored = state == .dropping ? descriptor.withoutDefinitions : descriptor
        var builder = DocumentBuilder(capacity: stored.definitionBytes + 2_048)
        builder.append("_id", .int64(Int64(descriptor.id.rawValue)))
        builder.append("ns", .text(name))
        builder.append("db", .text(descriptor.database))
        builder.append("epoch", .int64(Int64(bitPattern: descriptor.epoch)))
        builder.append("state", .text(state.rawValue))
        builder.append("since", .date(milliseconds: since))
        builder.append("descriptor", .document(stored.document))
        if !restore.isEmpty {
            var former = descriptor.withoutDefinitions
            former.chunks = restore
            builder.append("restore", .document(former.document))
        }
        return builder.finish()
    }

    init(_ document: Document) throws(QueryError) {
        let number = document["_id"].map { "\($0)" } ?? "without a number"
        guard case .document(let body)? = document["descriptor"],
            case .string(let stateName)? = document["state"], let state = State(rawValue: stateName.string)
        else { throw QueryError(.internalError, "the catalog's entry \(number) does not decode") }
        do throws(ProtocolError) {
            descriptor = try CollectionDescriptor(body)
            if case .document(let former)? = document["restore"] {
                restore = try CollectionDescriptor(former).chunks
            } else {
                restore = []
            }
        } catch {
            throw QueryError(.internalError, "the catalog's entry \(number) does not decode: \(error.message)")
        }
        self.state = state
        if case .date(let milliseconds)? = document["since"] { since = milliseconds } else { since = 0 }
    }
}

extension CollectionDescriptor {
    fileprivate var withoutDefinitions: CollectionDescriptor {
        var bare = self
        (bare.options, bare.indexes) = (Document(), [])
        return bare
    }
}

/// The collections of group 0 that hold the catalog. Their descriptors never change, so nobody has to look them up.
enum CatalogCollections {
    /// Users' collections are numbered from here.
    static let firstUserID: Int64 = 100

    /// One document a collection, see ``CatalogEntry``.
    static let collections = CollectionDescriptor(
        id: .catalog, uuid: [UInt8](repeating: 0, count: 15) + [1], database: "config", name: "collections",
        indexes: [IndexDescriptor(id: IndexID(1), name: "ns_1", key: ["ns": 1], isUnique: true)],
        placement: .single, chunks: ShardMap.whole(in: .meta))

    /// `{_id: "collection", last: int64}`: the last number given to a collection. And the `BackupState`.
    static let counters = CollectionDescriptor(
        id: BackupState.collection, uuid: [UInt8](repeating: 0, count: 15) + [2], database: "config", name: "counters",
        placement: .single, chunks: ShardMap.whole(in: .meta))

    /// One document, the ``ClusterLayout``; none as long as it is what the configuration says.
    static let layout = CollectionDescriptor(
        id: CollectionID(3), uuid: [UInt8](repeating: 0, count: 15) + [3], database: "config", name: "layout",
        placement: .single, chunks: ShardMap.whole(in: .meta))

    /// The changes of users and roles. No client reaches it by its name.
    static let directory = CollectionDescriptor(
        id: CollectionID(4), uuid: [UInt8](repeating: 0, count: 15) + [4], database: "config", name: "system.directory",
        placement: .single, chunks: ShardMap.whole(in: .meta))

    /// One document, the last of those that are written only for change streams to hear of (``CatalogEvents``).
    static let notices = CollectionDescriptor(
        id: .notices, uuid: [UInt8](repeating: 0, count: 15) + [5], database: "config", name: "system.notices",
        placement: .single, chunks: ShardMap.whole(in: .meta))

    /// What is known of names for a while: where their collections were (``FormerHomes``), and how a database that is
    /// being made is spelled (`DatabaseNames.swift`).
    static let names = CollectionDescriptor(
        id: CollectionID(6), uuid: [UInt8](repeating: 0, count: 15) + [6], database: "config", name: "system.names",
        indexes: [
            IndexDescriptor(id: IndexID(1), name: "until_1", key: ["until": 1], options: ["expireAfterSeconds": 0])
        ],
        placement: .single, chunks: ShardMap.whole(in: .meta))

    static func descriptor(of namespace: Namespace) -> CollectionDescriptor? {
        guard namespace.database == "config" else { return nil }
        switch namespace.collection {
        case "collections": return collections
        case "counters": return counters
        case "layout": return layout
        default: return nil
        }
    }
}
