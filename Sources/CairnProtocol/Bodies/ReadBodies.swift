import CairnBSON

/// What the body of any read may have, for code that does not care which read it is.
package struct ReadBody: OperationBody {
    package var document: Document

    package init(_ document: Document) { self.document = document }

    package var filter: Document? {
        get { (document["filter"] ?? document["query"])?.asDocument }
        set { document.set("filter", .document(newValue ?? Document())) }
    }

    /// Documents of the first batch; nil for the usual.
    package var batchSize: Int64? {
        get { document["batchSize"]?.int64Exactly }
        set {
            document = document.removing("batchSize")
            if let newValue { document.append("batchSize", .int64(newValue)) }
        }
    }

    /// As MongoDB's `allowDiskUseByDefault` has it.
    package var allowsDiskUse: Bool { document["allowDiskUse"]?.isTruthy ?? true }

    /// Whether the reply is to have ``CursorReply/settled``. Only without a read version.
    package var wantsSettledVersion: Bool { document["settled"] != nil }

    package mutating func askForSettledVersion() { document.set("settled", true) }

    /// Of a `find` that reads what came into a capped collection.
    package var tail: TailPlace? {
        get { document["tail"]?.asDocument.map(TailPlace.init) }
        set { if let newValue { document.set("tail", .document(newValue.document)) } }
    }

    /// The other collections that the pipeline reads, which the group has whole.
    package func joined() throws(QueryError) -> [JoinedCollection] {
        try (document["joined"]?.asArray ?? []).map { (value) throws(QueryError) in
            guard let entry = value.asDocument, let name = entry["name"]?.stringValue,
                let id = entry["id"]?.int64Exactly.flatMap(UInt32.init(exactly:)),
                let epoch = entry["epoch"]?.int64Exactly.flatMap(UInt64.init(exactly:))
            else { throw QueryError(.badValue, "a joined collection needs a name, an id and an epoch") }
            return JoinedCollection(name: name, id: CollectionID(id), epoch: epoch)
        }
    }

    package mutating func join(_ collections: [CollectionDescriptor]) {
        guard !collections.isEmpty else { return }
        let entries = collections.map { joined -> Document in
            ["name": .text(joined.name), "id": .int64(Int64(joined.id.rawValue)), "epoch": Value(bitsOf: joined.epoch)]
        }
        document.append("joined", Value(listing: entries))
    }
}

/// A collection that a pipeline reads beside its own, as the router knows it.
package struct JoinedCollection: Sendable {
    package let name: String
    package let id: CollectionID
    package let epoch: UInt64
}

/// The part of a pipeline that runs in a group.
package struct AggregateBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    /// - Parameter isAnswer: whether the results go to a client as they are, and so must have a document's size.
    /// - Parameter isRanked: see ``FindBody/isRanked``.
    package init(
        stages: [Document], batchSize: Int64? = nil, hint: Value? = nil, variables: Document? = nil,
        collation: Document? = nil, allowsDiskUse: Bool = true, isAnswer: Bool = false, isRanked: Bool = false,
        representative: Document? = nil
    ) {
        var builder = DocumentBuilder()
        builder.append("pipeline", Value(listing: stages))
        if let batchSize { builder.append("batchSize", .int32(Int32(clamping: batchSize))) }
        if let hint { builder.append("hint", hint) }
        if let variables { builder.append("let", .document(variables)) }
        if let collation { builder.append("collation", .document(collation)) }
        if !allowsDiskUse { builder.append("allowDiskUse", false) }
        if isAnswer { builder.append("isAnswer", true) }
        if isRanked { builder.append("ranked", true) }
        if let representative { builder.append("representative", representative) }
        document = builder.finish()
    }

    package func stages() throws(QueryError) -> [Document] {
        try (document["pipeline"]?.asArray ?? []).map { (value) throws(QueryError) in
            guard let stage = value.asDocument else {
                throw QueryError(.typeMismatch, "Each element of the 'pipeline' array must be an object")
            }
            return stage
        }
    }

    package func batchSize() throws(QueryError) -> Int? {
        guard let given = document["batchSize"] ?? document["cursor"]?.asDocument?["batchSize"] else { return nil }
        return try FindBody.count(given, "batchSize")
    }

    package var hasHint: Bool { document["hint"] != nil }
    package var isRanked: Bool { document["ranked"]?.isTruthy == true }
    package var isAnswer: Bool { document["isAnswer"]?.isTruthy == true }
    /// Which of the sorted results the router will look at. A group may send the others too.
    package var representative: Document? { document["representative"]?.asDocument }
}

/// How many documents of a group match.
package struct CountReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(count: Int) { document = ["n": .int64(Int64(count))] }

    package func count() throws(QueryError) -> Int64 { try required("n") }
}

/// The values of a field, each once within the group.
package struct DistinctReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(values: [Value]) { document = ["values": .array(BSONArray(values))] }

    package var values: BSONArray { document["values"]?.asArray ?? [] }
}

/// Asks how a command would find its documents. The reply is the group's part of MongoDB's answer.
package struct ExplainBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(command name: String, arguments: Document, verbosity: String) {
        document = ["command": .document(Document([(name, .document(arguments))])), "verbosity": .text(verbosity)]
    }

    /// The command's name with its arguments, or the command as a client writes it.
    package var command: Document? { document["command"]?.asDocument }
    package var verbosity: String? { document["verbosity"]?.stringValue }
}
