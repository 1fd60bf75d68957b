import CairnBSON

/// What a write asks of all its statements. That of `findAndModify` is the client's command.
package struct WriteBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(
        isOrdered: Bool = true, part: Int32 = 0, variables: Document? = nil, bypassesValidation: Bool = false,
        keepsEmptyTimestamps: Bool = false, wantsEach: Bool = false, needsLast: Bool = false,
        makesWay: Bool? = nil, births: BirthList? = nil
    ) {
        var body = Document()
        if !isOrdered { body.append("ordered", false) }
        if part > 0 { body.append("part", .int32(part)) }
        if let variables { body.append("let", .document(variables)) }
        if bypassesValidation { body.append("bypassDocumentValidation", true) }
        if keepsEmptyTimestamps { body.append("bypassEmptyTsReplacement", true) }
        if wantsEach { body.append("each", true) }
        if needsLast { body.append("needsLast", true) }
        if let makesWay { body.append("background", .bool(makesWay)) }
        if let births { body.append("births", .binary(births.binary)) }
        document = body
    }

    /// Whether the first error ends the request.
    package var isOrdered: Bool { document["ordered"]?.asBool ?? true }
    /// Which statements of a numbered write it is about; see ``GroupRequest/statementsOfPart``.
    package var part: Int32 { if case .int32(let part)? = document["part"] { part } else { 0 } }
    /// Values, no expressions.
    package var variables: Document? { document["let"]?.asDocument }
    package var bypassesValidation: Bool { document["bypassDocumentValidation"]?.isTruthy ?? false }
    /// Whether `Timestamp(0, 0)` is stored as it is.
    package var keepsEmptyTimestamps: Bool { document["bypassEmptyTsReplacement"]?.isTruthy ?? false }
    /// Whether the reply is to say what came of each statement.
    package var wantsEach: Bool { document["each"]?.asBool == true }
    /// Of an update that goes into one log entry: whether nothing is to be done unless its last statement finds a
    /// document.
    package var needsLast: Bool { document["needsLast"]?.asBool == true }
    /// Of a write that fills a collection's copy: whether clients go first. Nil for a client's write.
    package var makesWay: Bool? { document["background"]?.asBool }
    /// Of the documents that its `count` statements may insert; nil where the group is to give them.
    package func births(count: Int) -> BirthList? { BirthList(document["births"], count: count) }
}

/// What came of `insert`, `update` or `delete`. An index counts within the documents of the request.
package struct WriteReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    /// - Parameters:
    ///   - modified: nil for others than updates.
    ///   - upserted: made by ``upserted(_:at:)``.
    ///   - errors: made by ``error(_:at:)``.
    ///   - each: what each statement matched and modified, by turns.
    package init(matched: Int, modified: Int?, upserted: [Value], errors: [Value], each: [Int32]?) {
        var builder = DocumentBuilder()
        builder.append("n", Int32(matched))
        if let modified { builder.append("nModified", Int32(modified)) }
        if !upserted.isEmpty { builder.append("upserted", BSONArray(upserted)) }
        if !errors.isEmpty { builder.append("writeErrors", BSONArray(errors)) }
        if let each { builder.append("each", BSONArray(each.map { .int32($0) })) }
        document = builder.finish()
    }

    package static func upserted(_ id: Value, at index: Int) -> Value { ["index": .int32(Int32(index)), "_id": id] }

    package static func error(_ error: QueryError, at index: Int) -> Value {
        var builder = DocumentBuilder()
        builder.append("index", Int32(index))
        builder.append("code", error.code.rawValue)
        builder.append("errmsg", error.message)
        if let details = error.details { builder.append(elementsOf: details) }
        return .document(builder.finish())
    }

    /// Documents that were inserted, deleted, or matched or made by an update.
    package func matched() throws(QueryError) -> Int64 { try required("n") }
    package var modified: Int64 { number("nModified") }

    /// As elements of MongoDB's `writeErrors`.
    package var errors: [(index: Int, error: Document)] {
        documents("writeErrors").map { ($0["index"]?.intExactly ?? 0, $0) }
    }

    /// The first of them, with what MongoDB tells beside the message.
    package var firstError: QueryError? {
        guard let error = document["writeErrors"]?.asArray?[0]?.asDocument else { return nil }
        var details = DocumentBuilder()
        for name in ["keyPattern", "keyValue", "errInfo"] {
            if let value = error[name] { details.append(name, value) }
        }
        return QueryError(
            ErrorCode(rawValue: Int32(clamping: error["code"]?.int64Exactly ?? 1)),
            error["errmsg"]?.stringValue ?? "the write failed", details: details.isEmpty ? nil : details.finish())
    }

    package var upserted: [(index: Int, id: Value)] {
        documents("upserted").compactMap { entry in entry["_id"].map { (entry["index"]?.intExactly ?? 0, $0) } }
    }

    /// Of a request with ``WriteBody/wantsEach``.
    package func each() throws(QueryError) -> [(matched: Int64, modified: Int64)] {
        guard let list = document["each"]?.asArray else {
            throw QueryError(.internalError, "a group's answer has no 'each'")
        }
        let numbers = list.map { $0.asInt64Exactly ?? 0 }
        return (0..<numbers.count / 2).map { (numbers[2 * $0], numbers[2 * $0 + 1]) }
    }
}

/// MongoDB's answer to `findAndModify`, without `ok`.
package struct FindAndModifyReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(matched: Int32, isRemove: Bool, upserted: Value? = nil, image: Document? = nil) {
        var builder = DocumentBuilder()
        builder.appendDocument("lastErrorObject") { inner in
            inner.append("n", matched)
            guard !isRemove else { return }
            inner.append("updatedExisting", matched > 0 && upserted == nil)
            if let upserted { inner.append("upserted", upserted) }
        }
        builder.append("value", image.map { .document($0) } ?? .null)
        document = builder.finish()
    }

    /// Whether a document was found or made.
    package var didMatch: Bool { document["lastErrorObject"]?.asDocument?["n"]?.isTruthy == true }
    package var image: Document? { document["value"]?.asDocument }
}

/// Asks which statements of a numbered write were carried out, and claims the others for an attempt.
package struct ExecutedBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    /// - Parameter term: claims nothing, and asks whether the attempt's claim has stood since that term.
    package init(part: Int32, claimedIn term: UInt64? = nil) {
        var body = WriteBody(part: part).document
        if let term { body.append("term", Value(bitsOf: term)) }
        document = body
    }

    package var claimedInTerm: UInt64? { unsigned("term") }
}

/// What a group remembers of one statement of a numbered write.
package struct ExecutedStatement: Sendable {
    package let id: Int32
    package let matched: Int32
    package let modified: Int32
    package let upserted: Value?
    /// Whether it is about many documents and has reached only some.
    package let isUnfinished: Bool

    package init(id: Int32, matched: Int32, modified: Int32, upserted: Value?, isUnfinished: Bool) {
        self.id = id
        self.matched = matched
        self.modified = modified
        self.upserted = upserted
        self.isUnfinished = isUnfinished
    }
}

/// The answer to an ``ExecutedBody``.
package struct ExecutedReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(statements: [ExecutedStatement], image: Document?, higherClaim: UInt64?, term: UInt64?) {
        var builder = DocumentBuilder()
        if let higherClaim { builder.append("claimed", Value(bitsOf: higherClaim)) }
        if let term { builder.append("term", Value(bitsOf: term)) }
        let entries = statements.map { statement in
            var entry: Document = [
                "stmtId": .int32(statement.id), "n": .int32(statement.matched), "nModified": .int32(statement.modified),
            ]
            if let upserted = statement.upserted { entry.append("upserted", upserted) }
            if statement.isUnfinished { entry.append("unfinished", true) }
            return entry
        }
        builder.append("executed", Value(listing: entries))
        if let image { builder.append("value", image) }
        document = builder.finish()
    }

    package var statements: [ExecutedStatement] {
        documents("executed").compactMap { entry in
            func number(_ name: String) -> Int32? { entry[name]?.int64Exactly.flatMap { Int32(exactly: $0) } }
            guard let id = number("stmtId") else { return nil }
            return ExecutedStatement(
                id: id, matched: number("n") ?? 0, modified: number("nModified") ?? 0, upserted: entry["upserted"],
                isUnfinished: entry["unfinished"] != nil)
        }
    }

    /// The document that a `findAndModify` has answered with.
    package var image: Document? { document["value"]?.asDocument }
    /// The number of another attempt, whose claim stands.
    package var higherClaim: UInt64? { unsigned("claimed") }
    /// The leader's term.
    package var term: UInt64? { unsigned("term") }
}
