import CairnSecurity
import CairnBSON
import CairnQuery

/// The commands that make, change and drop collections, views and databases. A database exists while it has a
/// collection.
struct Definitions: CatalogClient {
    let catalog: Catalog
    let reports: Reports
    let copier: Copier

    /// Options that change nothing in Cairn, or whose absence a client cannot tell from their presence.
    static let ignoredOptions: Set<String> = [
        "create", "$db", "lsid", "$clusterTime", "writeConcern", "autoIndexId", "storageEngine", "maxTimeMS",
        "indexOptionDefaults", "$readPreference", "readConcern", "txnNumber", "apiVersion", "apiStrict",
        "apiDeprecationErrors", "idIndex", "flags", "autocommit", "startTransaction",
    ]

    /// `create`. `placement: "single"` keeps the collection in one group.
    func create(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try command.namespace()
        try namespace.checkWritable()
        try namespace.checkCreatable(asView: command.body["viewOn"] != nil)
        if command.body["viewOn"] != nil { return try await createView(namespace, command) }
        let options = try await work.offloadIfLong(reading: command.body.byteCount, command.context) {
            () throws(QueryError) in
            try CollectionOptions(creating: command.body)
        }
        while true {
            if let existing = try await catalog.lookUp(namespace, fresh: true, command.context) {
                // The same again is no error, as in MongoDB 7, except in a transaction.
                guard existing.options.removing("comment") == options.document, command.context.transaction == nil
                else {
                    throw QueryError(.namespaceExists, "Collection \(namespace) already exists.")
                }
                return Reply.done
            }
            if try await catalog.createCollection(
                namespace, options: options.document,
                indexes: catalog.firstIndexes(options: options.document, command.context),
                placement: options.placement, command.context) != nil
            {
                return Reply.done
            }
        }
    }

    /// `drop`. On return every group has deleted the collection's documents and refuses its number for good.
    func drop(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try command.namespace()
        if namespace.collection == VirtualCollections.systemProfile, let node = reports.node {
            guard try node.dropProfile(of: command.database) else { return Reply.done }
            return ["nIndexesWas": 1, "ns": .text(namespace.description), "ok": 1.0]
        }
        try namespace.checkWritable()
        try VirtualCollections.refuseWrite(to: namespace)
        guard let dropped = try await catalog.dropCollection(namespace, command.context) else { return Reply.done }
        if dropped.isView { return ["ns": .text(namespace.description), "ok": 1.0] }
        return [
            "nIndexesWas": .int32(Int32(dropped.listedIndexCount)),
            "ns": .text(namespace.description),
            "ok": 1.0,
        ]
    }

    /// `dropDatabase`: all its collections, a few at a time. Each round has a command's time.
    func dropDatabase(_ command: ClientCommand) async throws(QueryError) -> Document {
        try Namespace.check(database: command.database)
        try Namespace(trusted: command.database, "").checkWritable()
        var left = try await store.entries(CatalogSelection(database: command.database), command.context)[...]
        if left.isEmpty { return Reply.done }
        while !left.isEmpty {
            let round = left.prefix(Self.droppedAtOnce)
            left.removeFirst(round.count)
            let context = caller.step(of: command.context)
            let isPlain = { (entry: CatalogEntry) in entry.state == .ready && !entry.descriptor.isView }
            let changed = try await catalog.drop(round.filter(isPlain).map(\.descriptor), in: .ready, context)
            for other in changed + round.filter({ !isPlain($0) }).map(\.descriptor) {
                _ = try await catalog.dropCollection(Namespace(other), context)
            }
        }
        let origin = Change.Origin(Namespace(trusted: command.database, ""), uuid: nil)
        try await store.announce(.dropDatabase, of: origin, for: command.context)
        return ["dropped": .text(command.database), "ok": 1.0]
    }

    /// The collections of one round of `dropDatabase`. Each costs a request to every group.
    private static let droppedAtOnce = 16

    /// `renameCollection`, over databases too: the documents stay where they are, under the same number.
    func renameCollection(_ command: ClientCommand) async throws(QueryError) -> Document {
        guard let fromName = try command.body.string(command.name), let toName = try command.body.string("to") else {
            throw .missing("renameCollection.to")
        }
        let from = try command.reach(Namespace(parsing: fromName))
        let to = try command.reach(Namespace(parsing: toName))
        try from.checkWritable()
        try to.checkWritable()
        guard from != to else {
            throw QueryError(.illegalOperation, "Can't rename a collection to itself")
        }
        for namespace in [from, to] where namespace.collection.isBelow("system") {
            throw QueryError(
                .illegalOperation, "error with namespace \(namespace): system collections keep their names")
        }
        let context = command.context
        guard let source = try await catalog.lookUp(from, fresh: true, context) else {
            throw QueryError(.namespaceNotFound, "Source collection \(from) does not exist")
        }
        if source.isView { throw QueryError(.commandNotSupportedOnView, "cannot rename view: \(from)") }
        if let target = try await catalog.lookUp(to, fresh: true, context) {
            if target.isView {
                throw QueryError(.namespaceExists, "a view already exists with that name: \(to)")
            }
            guard command.body.flag("dropTarget") == true else {
                throw QueryError(.namespaceExists, "target namespace exists")
            }
            try await catalog.replaceCollection(from, over: to, for: context)
            return Reply.done
        }
        try await catalog.rename(from, to: to, for: context)
        return Reply.done
    }
}
