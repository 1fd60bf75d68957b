import CairnBSON
import CairnProtocol
import CairnQuery

/// Makes and drops indexes.
///
/// An index comes to be in three steps, each of which can be repeated: the catalog's descriptor gets it; every group
/// that owns slots gets the descriptor and keeps the index up to date from then on; every group fills it from the
/// documents it has. A query uses it in a group as soon as that group is done. `createIndexes` answers when all are,
/// and the same command again finishes what a former one began.
///
/// A unique index can only be kept by one group. A sharded collection gathers in one when such an index is asked
/// for: a copy that has the index takes its place (``Copier/replaceByCopy(_:for:shape:)``).
package struct Indexes: CatalogClient {
    let catalog: Catalog
    let copier: Copier

    /// `createIndexes`.
    func createIndexes(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try command.namespace()
        try namespace.checkWritable()
        let context = command.context
        guard let specifications = try command.body.list("indexes")?.documents(of: "indexes"), !specifications.isEmpty
        else { throw QueryError(.badValue, "Must specify at least one index to create") }
        var wanted: [IndexDescriptor] = []
        let ignoresUnknown = command.body.flag("ignoreUnknownIndexOptions") ?? false
        for given in specifications {
            let index = try await work.offloadIfLong(reading: command.body.byteCount, context) {
                () throws(QueryError) in
                try IndexSpecification(given, ignoresUnknown: ignoresUnknown).descriptor
            }
            if let index {
                wanted.append(index)
            } else if let asked = try given.givenCollation(), let collation = try Collation.parse(asked),
                try await catalog.collection(namespace, fresh: true, context)?.collation(asGiven: nil) != collation
            {
                throw QueryError(.badValue, "The _id index must have the same collation as the collection.")
            }
        }
        if wanted.contains(where: \.needsSafeguards) {
            try await caller.require(.safeguards, for: "indexes with text, places, compound wildcards or prepareUnique")
        }
        let rules = try await store.sharedRules(context)
        let needsOneGroup = wanted.contains(where: \.needsOneGroup)

        var createdCollection = false
        while try await catalog.collection(namespace, fresh: true, context) == nil {
            if try await catalog.createCollection(namespace, placement: needsOneGroup ? .single : .spread, context)
                != nil
            {
                createdCollection = true
            }
        }
        let before: Int
        let descriptor: CollectionDescriptor
        if let transaction = context.clientsTransaction {
            (before, descriptor) = try await declare(wanted, rules, in: namespace, within: transaction, context)
        } else {
            let indexes: [IndexDescriptor]
            (before, descriptor, indexes) = try await declare(wanted, rules, in: namespace, for: command.context)
            // Also when nothing changed: a former command may have been cut short before its groups were told. What
            // went before may have taken its time.
            try await store.install(descriptor, caller.step(of: command.context))
            let new = Set(indexes.map(\.id).filter { $0.rawValue + UInt16(wanted.count) >= descriptor.nextIndexID })
            for index in indexes { try await build(index, of: descriptor, namespace, new: new) }
        }
        var reply: Document = [
            "numIndexesBefore": .int32(Int32(before)),
            "numIndexesAfter": .int32(Int32(descriptor.listedIndexCount)),
            "createdCollectionAutomatically": .bool(createdCollection),
        ]
        if descriptor.listedIndexCount == before, !createdCollection {
            reply.set("note", "all indexes already exist")
        }
        reply.set("ok", .double(1))
        return reply
    }

    /// In a transaction only a collection gets indexes that it has made itself and not written to: nothing is to fill.
    ///
    /// - Returns: how many indexes there were, and the collection with the new ones.
    private func declare(
        _ wanted: [IndexDescriptor], _ rules: String, in namespace: Namespace, within transaction: RouterTransaction,
        _ context: CommandContext
    ) async throws(QueryError) -> (before: Int, CollectionDescriptor) {
        guard let current = try await catalog.collection(namespace, context) else { throw .stale }
        var (new, _, needsOneGroup) = try Self.adding(wanted, rules, to: current)
        guard new.indexes.count > current.indexes.count else { return (current.listedIndexCount, current) }
        guard transaction.created(namespace) != nil, transaction.state.collections[namespace] == nil else {
            throw QueryError(
                .operationNotSupportedInTransaction,
                "Cannot create new indexes on \(namespace) in a multi-document transaction, unless that has made the "
                    + "collection and not used it yet.")
        }
        if needsOneGroup {
            (new.placement, new.chunks) = (.single, catalog.chunks(for: .single, of: new.id, new.database, new.options))
        }
        try transaction.keep(new)
        return (current.listedIndexCount, new)
    }

    /// Gives the collection's descriptor the indexes that it lacks, once the collection is where it can have them.
    ///
    /// - Returns: how many indexes there were, and those that are wanted as they are now. After a copy they are filled
    ///   already.
    private func declare(
        _ wanted: [IndexDescriptor], _ rules: String, in namespace: Namespace, for command: CommandContext
    ) async throws(QueryError) -> (before: Int, CollectionDescriptor, [IndexDescriptor]) {
        var before = 0
        var isCopied = false
        var indexes: [IndexDescriptor] = []
        return try await caller.repeatingWhileStale(command.withoutDefaultDeadline) { (_) async throws(QueryError) in
            try await copier.replaceByCopy(namespace, for: command) { (current) throws(QueryError) in
                let planned = try Self.adding(wanted, rules, to: current)
                guard planned.needsOneGroup else { return nil }
                before = current.listedIndexCount
                isCopied = true
                return CopyShape(options: current.options, indexes: planned.descriptor.indexes, keepsIdentity: true)
            }
            do throws(QueryError) {
                let (descriptor, _) = try await catalog.changeCollection(namespace, for: command) {
                    (current) throws(QueryError) in
                    if !isCopied { before = current.listedIndexCount }
                    let planned = try Self.adding(wanted, rules, to: current)
                    guard !planned.needsOneGroup else {
                        throw QueryError(.conflictingOperationInProgress, "the collection was placed anew meanwhile")
                    }
                    indexes = planned.indexes
                    return planned.descriptor.indexes.count == current.indexes.count ? nil : planned.descriptor
                }
                return (before, descriptor, indexes)
            } catch  where error.code == .conflictingOperationInProgress {
                throw .stale
            }
        }
    }

    /// The collection with the indexes that it lacks of those that are wanted, and these as it has them then.
    ///
    /// - Returns: also whether one of the new ones can only be kept by one group, and there are several.
    private static func adding(
        _ wanted: [IndexDescriptor], _ rules: String, to current: CollectionDescriptor
    ) throws(QueryError) -> (descriptor: CollectionDescriptor, indexes: [IndexDescriptor], needsOneGroup: Bool) {
        var new = current
        var indexes: [IndexDescriptor] = []
        var needsOneGroup = false
        for var index in wanted {
            if let existing = try IndexSpecification.existing(index, in: new) {
                indexes.append(existing)
                continue
            }
            if index.needsOneGroup, current.groups.count > 1 { needsOneGroup = true }
            if index.expireAfterSeconds != nil, current.cappedLimits != nil {
                throw QueryError(.cannotCreateIndex, "Cannot create TTL index on a capped collection")
            }
            guard new.clientIndexes.count < 63 else {
                throw QueryError(.cannotCreateIndex, "add index fails, too many indexes for \(current.namespace)")
            }
            index = IndexSpecification.resolved(index, in: new)
            try IndexSpecification.checkOptions(index)
            indexes.append(new.add(index.underRules(collations: rules)))
        }
        return (new, indexes, needsOneGroup)
    }

    /// Fills an index in every group. When documents stand in its way, it is taken away again with all others that are
    /// new with it.
    func build(
        _ index: IndexDescriptor, of descriptor: CollectionDescriptor, _ namespace: Namespace, new: Set<IndexID>
    ) async throws(QueryError) {
        do throws(QueryError) {
            try await fill(index, of: descriptor)
        } catch  where error.code != .hostUnreachable && error.code != .namespaceNotFound {
            if new.contains(index.id) {
                _ = try await catalog.changeCollection(namespace, for: .endless) { (current) throws(QueryError) in
                    guard current.id == descriptor.id, current.indexes.contains(where: { new.contains($0.id) }) else {
                        return nil
                    }
                    var changed = current
                    changed.indexes.removeAll { new.contains($0.id) }
                    return changed
                }
            }
            throw error
        }
    }

    /// Step by step in all groups side by side. Each step has a deadline of its own: a large collection takes its time.
    func fill(_ index: IndexDescriptor, of descriptor: CollectionDescriptor) async throws(QueryError) {
        let namespace = Namespace(descriptor)
        let build = copier.builds.begin(index, on: namespace, descriptor)
        defer { copier.builds.end(build) }
        var unfinished: [(chunk: ChunkReference, resume: Binary?)] = descriptor.owners.map { ($0, nil) }
        let dropped = QueryError(.indexBuildAborted, "the index was dropped while it was built")
        let filled: Void? = try await catalog.withOwners(of: namespace, known: descriptor, .endless) {
            (current, _) async throws(QueryError) in
            guard current.uuid == descriptor.uuid, current.indexes.contains(where: { $0.id == index.id }) else {
                throw dropped
            }
            // A copy has taken the collection's place, and had the index before its first document.
            if current.id != descriptor.id { return }
            let owners = current.owners
            unfinished.removeAll { !owners.contains($0.chunk) }
            while !unfinished.isEmpty {
                // The step may come to the largest document, and gets the time that its insertion had.
                var context = caller.ownStep
                context.deadline += UInt64(Update.documentBytesMax) * options.byteNanoseconds
                try context.checkInterruption()
                let calls = unfinished.map { chunk, resume in
                    let body = BuildIndexBody(index: index.id, resume: resume)
                    return GroupCall(.buildIndex, to: chunk, of: current, body: body.document)
                }
                let results = await caller.ask(calls, context)
                unfinished = zip(unfinished, results).compactMap { asked, result in
                    guard case .success(let reply) = result else { return asked }
                    let step = StepReply(reply.body)
                    copier.builds.note(step, of: asked.chunk.group, build)
                    return step.isDone ? nil : (asked.chunk, step.resume ?? asked.resume)
                }
                _ = try results.replies()
            }
        }
        if filled == nil { throw dropped }
    }

    /// `dropIndexes`: by name, by key, several names, or all but the one on `_id`.
    func dropIndexes(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try command.namespace()
        try namespace.checkWritable()
        guard let selector = command.body["index"] else { throw .missing("dropIndexes.index") }
        var before = 0
        _ = try await catalog.changeCollection(namespace, for: command.context) { (current) throws(QueryError) in
            before = current.listedIndexCount
            let doomed = try Self.indexes(selector, in: current)
            guard !doomed.isEmpty else { return nil }
            var new = current
            new.indexes.removeAll { doomed.contains($0.predecessor ?? $0.id) }
            return new
        }
        if command.body["index"] == "*" {
            return [
                "nIndexesWas": .int32(Int32(before)), "msg": "non-_id indexes dropped for collection", "ok": 1.0,
            ]
        }
        return ["nIndexesWas": .int32(Int32(before)), "ok": 1.0]
    }

    private static func indexes(
        _ selector: Value, in descriptor: CollectionDescriptor
    ) throws(QueryError) -> Set<IndexID> {
        func named(_ name: String) throws(QueryError) -> IndexID {
            if name.hasBytes(of: descriptor.idIndexName) { throw QueryError(.invalidOptions, "cannot drop _id index") }
            guard let index = descriptor.index(named: name) else {
                throw QueryError(.indexNotFound, "index not found with name [\(name)]")
            }
            return index.id
        }
        switch selector {
        case .string("*"):
            return Set(descriptor.clientIndexes.map(\.id))
        case .string(let name):
            return [try named(name.string)]
        case .array(let names):
            var ids: Set<IndexID> = []
            for value in names {
                guard case .string(let name) = value else {
                    throw QueryError(.typeMismatch, "dropIndexes.index must hold names")
                }
                ids.insert(try named(name.string))
            }
            return ids
        case .document(let key):
            if Value.document(key) == ["_id": 1] { throw QueryError(.invalidOptions, "cannot drop _id index") }
            // By value, so that 1 and 1.0 mean the same direction.
            let found = descriptor.clientIndexes.filter { Value.document($0.key) == .document(key) }
            guard let index = found.first else {
                throw QueryError(.indexNotFound, "can't find index with key: \(brief: key)")
            }
            guard found.count == 1 else {
                throw QueryError(
                    .ambiguousIndexKeyPattern,
                    "\(found.count) indexes found for key: \(brief: key), use the index name instead")
            }
            return [index.id]
        default:
            throw QueryError(.typeMismatch, "dropIndexes.index must be a name, a list of names or a key")
        }
    }
}
