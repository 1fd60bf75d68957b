import CairnBSON
import CairnProtocol
import CairnQuery
import Synchronization

/// Something that has happened, as all streams of a router share it.
final class Change: Sendable {
    /// MongoDB's `operationType`.
    enum Kind: String {
        case insert, update, replace, delete, drop, rename, dropDatabase
        case create, createIndexes, dropIndexes, modify, shardCollection

        /// Whether only streams with `showExpandedEvents` hear of it.
        var isExpanded: Bool {
            switch self {
            case .insert, .update, .replace, .delete, .drop, .rename, .dropDatabase: false
            case .create, .createIndexes, .dropIndexes, .modify, .shardCollection: true
            }
        }
    }

    /// What it has happened to.
    struct Origin {
        /// Without a collection for a whole database.
        let namespace: Namespace
        let uuid: Value?
        let names: Document
        /// The scopes that hear of it; none for what is Cairn's own.
        var scopes: [WatchScope]

        init(_ namespace: Namespace, uuid: Value?) {
            (self.namespace, self.uuid) = (namespace, uuid?.compacted())
            let (database, collection) = (namespace.database, namespace.collection)
            names = collection.isEmpty ? ["db": .text(database)] : ["db": .text(database), "coll": .text(collection)]
            let isInternal = StreamOptions.internalDatabases.contains(database) || collection.isBelow("system")
            scopes = isInternal ? [] : WatchScope(collection.isEmpty ? database : namespace.description).withWider
        }

        init(_ descriptor: CollectionDescriptor) {
            let uuid: Value? = descriptor.isView ? nil : .binary(Binary(descriptor.uuid, subtype: .uuid))
            self.init(Namespace(descriptor), uuid: uuid)
        }
    }

    let position: ChangePosition
    let kind: Kind
    let origin: Origin
    /// The event for a stream without options.
    let event: Document
    /// What `showExpandedEvents` adds, or puts in the place of a field.
    private let details: Document
    private let before: Document?
    private let after: Document?
    private let shaped = Mutex<[(shape: StreamOptions.Shape, event: Document)]>([])

    /// - Returns: nil for a record of a kind that this build does not know.
    init?(_ record: ChangeRecord, at position: ChangePosition, of origin: Origin) {
        switch record.kind {
        case .insert: kind = .insert
        case .update: kind = .update
        case .replace: kind = .replace
        case .delete: kind = .delete
        case nil: return nil
        }
        (self.position, self.origin) = (position, origin)
        // Copies, or a page of records would stay for the sake of one.
        (before, after) = (record.before?.compacted(), kind == .update ? record.after?.compacted() : nil)
        var builder = Self.begin(kind.rawValue, ResumeToken(position, ResumeToken.whole))
        if kind != .update, let document = record.after { builder.append("fullDocument", document) }
        builder.append("ns", origin.names)
        builder.append("documentKey", ["_id": record.id] as Document)
        let description = record.description
        if let description { builder.append("updateDescription", description.removing("disambiguatedPaths")) }
        details = description?["disambiguatedPaths"]?.asDocument?.compacted() ?? Document()
        if let (session, number) = record.transaction {
            builder.append("txnNumber", .int64(number))
            builder.append("lsid", ["id": session] as Document)
        }
        event = builder.finish()
    }

    /// A change of the catalog.
    init(_ kind: Kind, at position: ChangePosition, of origin: Origin, to: Document? = nil, details: Document = [:]) {
        (self.position, self.kind, self.origin, self.details, before, after) = (
            position, kind, origin, details, nil, nil
        )
        var builder = Self.begin(kind.rawValue, ResumeToken(position, ResumeToken.whole))
        builder.append("ns", origin.names)
        if let to { builder.append("to", to) }
        event = builder.finish()
    }

    private static func begin(_ type: String, _ token: ResumeToken) -> DocumentBuilder {
        let version = token.position.version
        var builder = DocumentBuilder(capacity: 384)
        builder.append("_id", token.document())
        builder.append("operationType", type)
        builder.append("clusterTime", .timestamp(Timestamp(version)))
        builder.append("wallTime", .date(milliseconds: Int64(VersionClock.milliseconds(of: version))))
        return builder
    }

    /// About what it takes of memory.
    var byteCount: Int { 256 + event.byteCount + (before?.byteCount ?? 0) + (after?.byteCount ?? 0) }

    /// Whether a stream of that scope ends with it.
    func invalidates(_ scope: WatchScope) -> Bool {
        switch kind {
        case .drop, .rename: scope.isCollection && origin.scopes.contains(scope)
        case .dropDatabase: scope != .cluster && scope.withWider.contains { $0 == origin.scopes.first }
        default: false
        }
    }

    var invalidation: Document {
        var builder = Self.begin("invalidate", ResumeToken(position, ResumeToken.invalidate))
        return builder.finish()
    }

    /// Whether the document has to be read as it is now.
    func needsLookup(_ shape: StreamOptions.Shape) -> Bool { kind == .update && shape.after == .updateLookup }

    /// Its event, but for what has to be looked up.
    ///
    /// - Throws: code 47 when an image is required that the collection did not keep.
    func event(_ shape: StreamOptions.Shape) throws(QueryError) -> Document {
        let hasAfter = kind == .update && (shape.after == .whenAvailable || shape.after == .required)
        let hasBefore = shape.before != .none && (kind == .update || kind == .replace || kind == .delete)
        guard hasAfter || hasBefore || shape.isExpanded else { return event }
        if let known = shaped.withLock({ $0.first { $0.shape == shape } }) { return known.event }
        guard !hasAfter || after != nil || shape.after != .required,
            !hasBefore || before != nil || shape.before != .required
        else {
            throw QueryError(
                .noMatchingDocument,
                "the stream requires documents as they were, and \(origin.namespace) did not keep them: enable "
                    + "changeStreamPreAndPostImages with collMod, or ask for 'whenAvailable'")
        }
        var base = event
        if shape.isExpanded, let description = event["updateDescription"]?.asDocument {
            base.set("updateDescription", .document(description.appending("disambiguatedPaths", .document(details))))
        }
        var builder = DocumentBuilder(base)
        if hasAfter { builder.append("fullDocument", after.map(Value.document) ?? .null) }
        if hasBefore { builder.append("fullDocumentBeforeChange", before.map(Value.document) ?? .null) }
        if shape.isExpanded {
            if let uuid = origin.uuid { builder.append("collectionUUID", uuid) }
            if kind != .update { builder.append(elementsOf: details) }
        }
        let made = builder.finish()
        // Most streams of a collection come from one program. More forms would take memory that nobody counts.
        shaped.withLock { if $0.count < 2 { $0.append((shape, made)) } }
        return made
    }
}
