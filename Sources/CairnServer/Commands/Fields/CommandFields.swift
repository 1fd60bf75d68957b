import CairnQuery
import CairnBSON
import CairnRouter
import CairnWire

/// The fields that one command takes. What is not among them is refused, as MongoDB does, so that a mistyped option
/// never passes for one that was obeyed.
struct CommandFields: Sendable {
    private let own: DeclaredField
    private let byName: NameTable<DeclaredField>
    private let required: [String]
    private let isOpen: Bool
    /// The arrays that the command also takes as document sequences. It would not see any other.
    private let sequenceNames: [String]

    init(_ specification: CommandSpecification) {
        own = specification.fields[0]
        byName = NameTable(specification.fields.dropFirst().map { ($0.name, $0) })
        required = specification.fields.dropFirst().filter(\.isRequired).map(\.name)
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
            // The command's own field may be spelt in an older way.
            let field = exchange(&isFirst, with: false) ? own : byName[element.name]
            guard let field else {
                if isOpen || GenericArguments.has(element.name) { continue }
                throw DeclaredField.unknown("\(name).\(element.name)")
            }
            try field.check(element, as: "\(name).\(field.name)")
            if isStrict, !field.isStable {
                throw QueryError(
                    .apiStrictError, "BSON field '\(name).\(field.name)' is not allowed with apiStrict:true.")
            }
        }
        for field in required where !body.contains(field) { throw DeclaredField.missing("\(name).\(field)") }
        for sequence in sequences {
            var path: String { "\(name).\(sequence.name)" }
            guard let field = byName[BSONString(sequence.name)] else {
                if isOpen { continue }
                throw DeclaredField.unknown(path)
            }
            guard sequenceNames.contains(field.name) else {
                throw QueryError(.badValue, "BSON field '\(path)' has to be in the body, not in a document sequence")
            }
            guard case .list(.record(let fields)) = field.kind else { continue }
            for document in sequence.documents { try fields.check(document, as: path) }
        }
    }
}
