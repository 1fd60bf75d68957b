import CairnBSON
import CairnRouter
import CairnWire

extension CommandField.Kind {
    func accepts(_ type: BSONType) -> Bool {
        if type == .null || type == .undefined { return true }
        return switch self {
        case .any: true
        case .string, .collection: type == .string
        case .object: type == .document
        case .array, .statements: type == .array
        case .bool: type == .bool
        case .long: type == .int64
        case .flag: type == .bool || type.isNumber
        case .number: type.isNumber
        }
    }

    /// The types as MongoDB's message names them, its odd apostrophes included.
    private var expectation: String {
        switch self {
        case .any: "any type"
        case .string, .collection: "expected type 'string'"
        case .object: "expected type 'object'"
        case .array, .statements: "expected type 'array'"
        case .bool: "expected type 'bool'"
        case .long: "expected type 'long'"
        case .flag: "expected types '[bool, long, int, decimal, double']"
        case .number: "expected types '[long, int, decimal, double']"
        }
    }

    func refusal(of type: BSONType, in path: String) -> QueryError {
        if case .collection = self {
            return QueryError(.invalidNamespace, "collection name has invalid type \(type.alias)")
        }
        return QueryError(
            .typeMismatch, "BSON field '\(path)' is the wrong type '\(type.alias)', \(expectation)")
    }
}

/// The fields that one command takes. What is not among them is refused, as MongoDB does, so that a mistyped option
/// never passes for one that was obeyed.
struct CommandFields: Sendable {
    /// A field, and the fields of its statements if it has some.
    private final class Entry: Sendable {
        let field: CommandField
        let statements: NameTable<Entry>?

        init(_ field: CommandField) {
            self.field = field
            statements = if case .statements(let inner) = field.kind { Self.table(inner) } else { nil }
        }

        static func table(_ fields: [CommandField]) -> NameTable<Entry> {
            NameTable(fields.map { ($0.name, Entry($0)) })
        }
    }

    private let own: Entry
    private let byName: NameTable<Entry>
    private let isOpen: Bool
    /// The arrays that the command also takes as document sequences. It would not see any other.
    private let sequenceNames: [String]

    init(_ specification: CommandSpecification) {
        own = Entry(specification.fields[0])
        byName = Entry.table(Array(specification.fields.dropFirst()))
        sequenceNames = specification.statementsField.map { [$0, "nsInfo"] } ?? []
        isOpen = specification.traits.contains(.openFields)
    }

    /// Looks at each field of a command once.
    ///
    /// - Parameters:
    ///   - name: the command, as messages name it.
    ///   - sequences: document sequences, which stand for arrays of the body.
    ///   - isStrict: whether only what the Stable API has may pass.
    /// - Throws: code 40415 for an unknown field, 14 for a value of the wrong type, 323 for a field that is not in the
    ///   Stable API.
    func check(
        _ body: Document, _ sequences: [OpMsg.Sequence], of name: String, isStrict: Bool
    ) throws(QueryError) {
        var isFirst = true
        for element in body {
            let fieldName = element.name
            // The command's own field may be spelt in an older way.
            let entry = isFirst ? own : byName[fieldName]
            isFirst = false
            guard let entry else {
                if isOpen || GenericArguments.has(fieldName) { continue }
                throw Self.unknown("\(name).\(fieldName)")
            }
            let (field, type) = (entry.field, element.type)
            guard field.kind.accepts(type) else {
                throw field.kind.refusal(of: type, in: "\(name).\(field.name)")
            }
            if isStrict, !field.isStable {
                throw QueryError(
                    .apiStrictError, "BSON field '\(name).\(field.name)' is not allowed with apiStrict:true.")
            }
            if let statements = entry.statements, case .array(let array) = element.value {
                for case .document(let statement) in array {
                    try check(statement, "\(name).\(field.name)", statements)
                }
            }
        }
        for sequence in sequences {
            let fieldName = BSONString(sequence.name)
            guard let entry = byName[fieldName] else {
                if isOpen { continue }
                throw Self.unknown("\(name).\(fieldName)")
            }
            let field = entry.field
            switch field.kind {
            case .statements:
                for statement in sequence.documents {
                    try check(statement, "\(name).\(field.name)", entry.statements!)
                }
            case .array, .any:
                if sequenceNames.contains(field.name) { continue }
                throw QueryError(
                    .badValue, "BSON field '\(name).\(field.name)' has to be in the body, not in a document sequence")
            default: throw field.kind.refusal(of: .array, in: "\(name).\(field.name)")
            }
        }
    }

    private func check(
        _ statement: Document, _ path: @autoclosure () -> String, _ table: NameTable<Entry>
    ) throws(QueryError) {
        for element in statement {
            let fieldName = element.name
            guard let field = table[fieldName]?.field else { throw Self.unknown("\(path()).\(fieldName)") }
            let type = element.type
            guard field.kind.accepts(type) else { throw field.kind.refusal(of: type, in: "\(path()).\(field.name)") }
        }
    }

    static func unknown(_ path: String) -> QueryError {
        QueryError(.unknownField, "BSON field '\(path)' is an unknown field.")
    }
}
