import CairnBSON
import CairnProtocol
import CairnQuery

/// What `collMod` is to change of one index.
///
/// An index becomes unique in two commands. After `prepareUnique` it takes no new duplicate, so what `unique` has found
/// free of old ones stays so.
struct IndexChange {
    static let fields = [
        DeclaredField("name", .string), DeclaredField("keyPattern", .object), DeclaredField("hidden", .flag),
        DeclaredField("expireAfterSeconds", .number), DeclaredField("unique", .flag),
        DeclaredField("prepareUnique", .flag), DeclaredField("forceNonUnique", .flag),
    ]

    private let name: String?
    private let keyPattern: Document?
    private let isHidden: Bool?
    private let expireAfterSeconds: Int64?
    private let preparesUnique: Bool?
    let makesUnique: Bool
    private let endsUnique: Bool

    init(_ document: Document) throws(QueryError) {
        name = try document.string("name")
        keyPattern = try document.nested("keyPattern")
        guard name == nil || keyPattern == nil else {
            throw QueryError(.invalidOptions, "Cannot specify both key pattern and name.")
        }
        guard name != nil || keyPattern != nil else {
            throw QueryError(.invalidOptions, "Must specify either index name or key pattern.")
        }
        guard document.count > 1 else {
            throw QueryError(.invalidOptions, "no expireAfterSeconds, hidden, unique, or prepareUnique field")
        }
        guard document["unique"]?.isTruthy != false else { throw QueryError(.badValue, "Cannot make index non-unique") }
        (isHidden, preparesUnique) = (document["hidden"]?.isTruthy, document["prepareUnique"]?.isTruthy)
        (makesUnique, endsUnique) = (document.contains("unique"), document["forceNonUnique"]?.isTruthy == true)
        guard preparesUnique == nil || document.count == 2, !(makesUnique && endsUnique) else {
            throw QueryError(
                .invalidOptions,
                "prepareUnique cannot be combined with any other modification, nor unique with forceNonUnique.")
        }
        expireAfterSeconds = try document["expireAfterSeconds"].map { (value) throws(QueryError) in
            try IndexSpecification.seconds(value, ifWrong: .invalidOptions)
        }
    }

    /// Does what has to come before ``apply(to:)``: gathers the collection in one group, or looks for duplicates.
    ///
    /// - Returns: the descriptor under which there were none, if it has looked.
    /// - Throws: code 359 with the documents that stand in the way of `unique`.
    func prepare(in namespace: Namespace, by copier: Copier, _ command: CommandContext) async throws(QueryError)
        -> CollectionDescriptor?
    {
        if preparesUnique == true {
            try await copier.caller.require(.safeguards, for: "indexes with prepareUnique")
            try await copier.replaceByCopy(namespace, for: command) { (current) throws(QueryError) in
                var changed = current
                _ = try change(&changed)
                guard !changed.canBeSpread, current.groups.count > 1 else { return nil }
                return CopyShape(options: current.options, indexes: current.indexes, keepsIdentity: true)
            }
        }
        guard makesUnique else { return nil }
        let context = command.withoutDefaultDeadline
        return try await copier.catalog.withOwners(of: namespace, context) {
            (current, isRepeated) async throws(QueryError) in
            // This router may not have heard of the former command.
            guard isRepeated else { throw .stale }
            var changed = current
            _ = try change(&changed)
            guard let index = try place(in: current).map({ current.indexes[$0] }), !index.isUnique else {
                return current
            }
            let body = ValidateBody(duplicatesIn: index.id).document
            let calls = current.owners.map { GroupCall(.validate, to: $0, of: current, body: body) }
            let found = try await copier.caller.ask(calls, context).replies().first { !$0.documents.isEmpty }
            guard let found else { return current }
            throw QueryError(
                ErrorCode(359),
                "Cannot convert the index to unique. Please resolve conflicting documents before running collMod again.",
                details: ["violations": .array(BSONArray(found.documents.map(Value.document)))])
        }
    }

    /// Changes the index in a collection's descriptor.
    ///
    /// - Returns: the fields of the reply that tell what was and what is.
    func apply(to descriptor: inout CollectionDescriptor) throws(QueryError) -> Document {
        let before = descriptor.indexes.count(where: \.needsOneGroup)
        let reply = try change(&descriptor)
        guard descriptor.groups.count == 1 || descriptor.indexes.count(where: \.needsOneGroup) <= before else {
            throw QueryError(.conflictingOperationInProgress, "\(descriptor.namespace) was sharded meanwhile")
        }
        return reply
    }

    /// The index's place among those of the collection; nil for the one on `_id`.
    private func place(in descriptor: CollectionDescriptor) throws(QueryError) -> Int? {
        if name?.hasBytes(of: descriptor.idIndexName) == true
            || keyPattern.map({ Value.document($0) == ["_id": 1] }) == true
        {
            return nil
        }
        let found = descriptor.indexes.indices.filter { position in
            let index = descriptor.indexes[position]
            guard index.isClients else { return false }
            if let name { return index.name.hasBytes(of: name) }
            return keyPattern.map { Value.document($0) == .document(index.key) } ?? false
        }
        guard let position = found.first else {
            throw QueryError(
                .indexNotFound,
                "cannot find index \(name ?? "\(brief: keyPattern ?? Document())") for ns \(descriptor.namespace)")
        }
        guard found.count == 1 else {
            throw QueryError(
                .ambiguousIndexKeyPattern,
                "index keyPattern \(brief: keyPattern ?? Document()) matches \(found.count) indexes, must use index name"
            )
        }
        return position
    }

    private func change(_ descriptor: inout CollectionDescriptor) throws(QueryError) -> Document {
        guard let position = try place(in: descriptor) else {
            if isHidden != nil { throw QueryError(.badValue, "can't hide _id index") }
            if endsUnique { throw QueryError(.invalidOptions, "the _id index stays unique") }
            guard expireAfterSeconds != nil else { return Document() }
            throw QueryError(.invalidOptions, "the _id field does not support TTL indexes")
        }
        var (index, reply) = (descriptor.indexes[position], Document())
        func set(_ option: String, from old: Bool, to new: Bool?) {
            guard let new, new != old else { return }
            reply.set(option + "_old", .bool(old))
            reply.set(option + "_new", .bool(new))
            if new { index.options.set(option, true) } else { index.options.remove(option) }
        }
        if let expireAfterSeconds {
            try IndexSpecification.checkExpiring(index.key, ifWrong: .invalidOptions)
            if index.expireAfterSeconds != expireAfterSeconds {
                if let former = index.expireAfterSeconds { reply.set("expireAfterSeconds_old", .int64(former)) }
                reply.set("expireAfterSeconds_new", .int64(expireAfterSeconds))
                index.options.set("expireAfterSeconds", .int64(expireAfterSeconds))
            }
        }
        set("hidden", from: index.isHidden, to: isHidden)
        if index.isUnique, endsUnique {
            try IndexSpecification.checkChangeOfUnique(index)
            index.isUnique = false
            reply.set("forceNonUnique_new", true)
        } else if !index.isUnique, makesUnique {
            guard index.preparesUnique else {
                throw QueryError(
                    .invalidOptions, "Cannot make index unique with 'prepareUnique=false'. Run collMod to set it first."
                )
            }
            index.isUnique = true
            index.options.remove("prepareUnique")
            reply.set("unique_new", true)
        } else if !index.isUnique, preparesUnique != nil {
            set("prepareUnique", from: index.preparesUnique, to: preparesUnique)
            try IndexSpecification.check(
                IndexDescriptor(id: index.id, name: index.name, key: index.key, options: index.options))
        }
        descriptor.indexes[position] = index
        return reply
    }
}
