import CairnBSON
import CairnQuery
import CairnStorage

extension Evaluator {
    func insert(
        _ request: GroupRequest, _ collection: CollectionState, _ context: EvaluationContext
    ) throws -> GroupReply? {
        var run = try beginStatements(request, collection, context)
        let first = run.next
        var keys: [[UInt8]?] = []
        var isAbsent: [Bool] = []
        if request.documents.count > 1 {
            let ahead = statementsAhead(changing: 1 + collection.indexes.count)
            // All or none of a request meets this group's slots, so that a stale sender repeats the whole of it.
            // Behind long `_id`s only the epoch sees to that.
            let checked = first == 0 && !collection.owned.isAll ? request.documents.count : ahead
            keys = try firstKeys(of: request.documents[first...].prefix(checked), in: collection)
            isAbsent = try lookAhead(keys.prefix(ahead))
        }
        for (index, document) in zip(first..., request.documents[first...]) {
            if run.isStopped || run.isPaused { break }
            if run.earlierResult(index) != nil {
                run.count(index, StatementResult())
                continue
            }
            try statement(index, of: &run, context) { run throws in
                let place = index - first
                if place > 0, place == isAbsent.count {
                    let next = request.documents[index...].prefix(Self.keysTogether)
                    if place == keys.count { keys += try firstKeys(of: next, in: collection) }
                    isAbsent += try engine.knownAbsences(
                        of: keys[place...].prefix(next.count).map { $0?[...] ?? [] }, at: transaction?.snapshot)
                }
                let key =
                    try (place < keys.count ? keys[place] : nil)
                    ?? recordKey(of: document, at: index, in: collection)
                guard let key else { throw Self.badID(document) }
                try requireRoom(for: document)
                try insert(
                    document, at: index, record: key, into: collection, validation: validation(of: collection),
                    isAbsent: place < isAbsent.count && isAbsent[place])
                run.count(index, StatementResult())
                run.executed(index, StatementResult())
            }
        }
        return end(&run, counts: false)
    }

    /// Bytes of `_id`s whose keys are made in a few milliseconds, whatever their types.
    private static let idBytesAtOnce = 256 << 10
    /// The `_id` of a shorter document is not counted, which spares the usual ones a look.
    private static let countedDocumentBytes = 1 << 10

    /// The keys of so many of the documents as are soon made; the others get theirs when their turn comes.
    private func firstKeys(of documents: ArraySlice<Document>, in collection: CollectionState) throws -> [[UInt8]?] {
        var bytes = 0
        let first = documents.prefix { document in
            if document.byteCount >= Self.countedDocumentBytes { bytes += document.first?.bytes.count ?? 0 }
            return bytes <= Self.idBytesAtOnce
        }
        return try first.map(collection.recordKeyForInsertion)
    }

    private func recordKey(of document: Document, at index: Int, in collection: CollectionState) throws -> [UInt8]? {
        guard document.byteCount > Self.idBytesAtOnce, document.first?.bytes.count ?? 0 > Self.idBytesAtOnce else {
            return try collection.recordKeyForInsertion(of: document)
        }
        let key: [UInt8] = try work(.key, on: document, of: index, isLong: true) {
            guard let key = try collection.recordKeyForInsertion(of: document) else { throw Self.badID(document) }
            return key
        }
        return key
    }

    /// In mode `cacheOnly`, asks the engine for the next keys of a request before the first is written.
    ///
    /// - Returns: which of them the engine does not have; nothing in mode `any`.
    /// - Throws: ``ReadLimit/Reached`` when one of them may be on the disk.
    private func lookAhead(_ keys: ArraySlice<[UInt8]?>) throws -> [Bool] {
        guard !keys.isEmpty, !limit.mayUseDisk else { return [] }
        let view = view
        return try keys.map { key in try key.map { try view.applied($0[...]) == nil } ?? false }
    }

    /// Keys that are looked up together share the engine's locks, and their waits for memory overlap.
    private static let keysTogether = 64

    /// Inserts a document whose `_id` is its first field.
    ///
    /// - Parameter isAbsent: whether the engine is known not to have the key, so that only the tip can.
    func insert(
        _ document: Document, at index: Int, record key: [UInt8], into collection: CollectionState,
        validation: DocumentValidation?, isAbsent: Bool = false
    ) throws {
        guard document.byteCount <= options.documentBytesMax else { throw Self.tooLarge(document) }
        try lock(key, in: collection)
        let existing = isAbsent ? view.layers?.lookup(key[...]) ?? nil : try view.get(key[...])
        if existing != nil {
            let id = document["_id"] ?? .null
            throw QueryError.duplicateKey(
                namespace: collection.descriptor.namespace, index: "_id_", pattern: ["_id": 1], value: ["_id": id])
        }
        if let validation {
            try work(.validation, on: document, of: index) { try validation.check(document, replacing: nil) }
        }
        let room = try makeRoom(for: document, in: collection, of: index)
        try write(document, over: nil, record: key, in: collection, besides: room?.entries, of: index)
        count(collection, documents: 1, bytes: document.byteCount)
        if let room { try append(document, record: key, room, to: collection) }
    }

    /// Arrays, regular expressions and undefined cannot be an `_id`, nor what looks like operators.
    static func canBeID(_ value: Value) -> Bool {
        switch value {
        case .array, .regex, .undefined: false
        case .document(let fields): dollarField(in: fields) == nil
        default: true
        }
    }

    /// The first field whose name begins with a dollar, those of a reference to a document (`$ref`, `$id`, `$db`) aside.
    private static func dollarField(in document: Document) -> String? {
        document.first { $0.name.utf8.first == UInt8(ascii: "$") && !["$ref", "$id", "$db"].contains($0.name.string) }?
            .name.string
    }

    static func badID(_ document: Document) -> QueryError {
        switch document["_id"] {
        case nil: QueryError(.badValue, "a document has no _id as its first field")
        case .array: QueryError(.invalidIdField, "The '_id' value cannot be of type array")
        case .regex: QueryError(.invalidIdField, "The '_id' value cannot be of type regex")
        case .undefined: QueryError(.invalidIdField, "The '_id' value cannot be of type undefined")
        case .document(let fields)? where dollarField(in: fields) != nil:
            QueryError(
                .dollarPrefixedFieldName,
                "_id fields may not contain '$'-prefixed fields: the field '\(dollarField(in: fields)!)' is not valid for "
                    + "storage.")
        default: QueryError(.badValue, "_id is not the first field of the document")
        }
    }

    static func tooLarge(_ document: Document) -> QueryError {
        QueryError(
            .bsonObjectTooLarge, "object to insert too large. size in bytes: \(document.byteCount), max size: 16777216")
    }
}

extension CollectionState {
    /// The key of a new document's record; nil when its `_id` cannot be one, which is the statement's affair.
    ///
    /// - Throws: ``GroupFailure/staleEpoch(current:)`` when its slot is another group's.
    func recordKeyForInsertion(of document: Document) throws -> [UInt8]? {
        guard let first = document.first, first.isNamed("_id") else { return nil }
        let id = first.value
        guard Evaluator.canBeID(id) else { return nil }
        var key: [UInt8] = []
        key.reserveCapacity(40)
        let slot = makeRecordKey(id: id, in: &key)
        guard owned.contains(slot) else { throw GroupFailure.staleEpoch(current: epoch) }
        return key
    }
}
