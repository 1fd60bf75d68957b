import CairnBSON
import CairnProtocol

/// What a client's `insert`, `update`, `delete` or `bulkWrite` asks of all its statements.
struct WriteCommand {
    /// The most statements of one command, as `hello` tells drivers (`maxWriteBatchSize`).
    static let statementsMax = 100_000
    /// The largest document a client may store, as `hello` tells drivers.
    static let documentBytesMax = 16 << 20

    private(set) var isOrdered = true
    /// Documents need not keep the collection's rule.
    private(set) var bypassesValidation = false
    /// `Timestamp(0, 0)` is stored as it is.
    private(set) var keepsEmptyTimestamps = false
    /// See ``BirthList/commandField``.
    private(set) var births: Value?
    /// Whether the groups are to say what came of each statement, not only of all together.
    var wantsEach = false
    /// The statement, if the command has only one and only the fields that the fast path obeys.
    private(set) var onlyStatement: Document?

    /// Reads the usual fields in one pass, and looks for the others only if there are any.
    ///
    /// - Parameter field: the field with the statements.
    init(_ command: ClientCommand, statementsIn field: String) {
        var ordered: Value?, statements: Value?
        var isPlain = true
        for element in command.body.dropFirst() {
            switch element.name {
            case "ordered": ordered = ordered ?? element.value
            case field: statements = statements ?? element.value
            case let name: isPlain = isPlain && command.isRoutine(name)
            }
        }
        isOrdered = ordered.flag ?? true
        if !isPlain {
            bypassesValidation = command.body.flag("bypassDocumentValidation") ?? false
            keepsEmptyTimestamps = command.body.flag("bypassEmptyTsReplacement") ?? false
            births = command.body[BirthList.commandField]
        } else if let statements {
            if command.sequences.isEmpty, let array = statements.asArray, array.count == 1 {
                onlyStatement = array[0]?.asDocument
            }
        } else if command.sequences.count == 1, command.sequences[0].name == field,
            command.sequences[0].documents.count == 1
        {
            onlyStatement = command.sequences[0].documents[0]
        }
    }

    /// The body of a request to a group.
    func body(isOrdered: Bool, part: Int32, variables: Document? = nil, births: BirthList?) -> Document {
        WriteBody(
            isOrdered: isOrdered, part: part, variables: variables, bypassesValidation: bypassesValidation,
            keepsEmptyTimestamps: keepsEmptyTimestamps, wantsEach: wantsEach, births: births
        ).document
    }
}

extension ClientCommand {
    /// The documents or statements of a write.
    func statements(in field: String) throws(QueryError) -> [Document] {
        let statements = try documents(in: field)
        guard (1...WriteCommand.statementsMax).contains(statements.count) else {
            throw QueryError(
                .invalidLength,
                "Write batch sizes must be between 1 and \(WriteCommand.statementsMax). "
                    + "Got \(statements.count) operations.")
        }
        return statements
    }

    /// - Throws: code 10334 when one is too large to be stored.
    func checkSizes(of statements: [Document]) throws(QueryError) {
        let bytesMax = WriteCommand.documentBytesMax
        for statement in statements where statement.byteCount > bytesMax + 16_384 {
            throw QueryError(
                .bsonObjectTooLarge,
                "object to \(name) too large. size in bytes: \(statement.byteCount), max size: \(bytesMax)")
        }
    }

    /// The number of each statement: `stmtIds` of the command, or its place.
    func statementIDs(count: Int) throws(QueryError) -> [Int32] {
        if let given = try body.list("stmtIds") {
            let ids: [Int32] = given.compactMap { if case .int32(let id) = $0 { id } else { nil } }
            guard ids.count == count else {
                throw QueryError(.invalidLength, "'stmtIds' must have one number for each of the \(count) statements")
            }
            return ids
        }
        if let first = try body.integer("stmtId").flatMap(Int32.init(exactly:)), first >= 0 {
            return (0..<Int32(count)).map { first &+ $0 }
        }
        return (0..<Int32(count)).map { $0 }
    }
}
