import CairnBSON

/// Rules by which strings are compared, as a command, a collection or an index asks for them.
///
/// The rules are ICU's, as in MongoDB (`Collator`), and what is compared are its sort keys. A
/// value with strings in it is compared as the same value with keys in their place (``folded(_:)``), so equality, order,
/// hashing and the encoding of index entries cannot disagree.
public struct Collation: Hashable, Sendable {
    /// Names the rules of this build, as an index records them.
    public static let rulesVersion = "icu-\(Collator.version)"

    private var options: Collator.Options { collator.rules }
    private let collator: Collator

    /// Reads a `collation` document.
    ///
    /// - Returns: nil for `{locale: "simple"}`, which compares bytes.
    /// - Throws: code 2 for values that no collation has, 14, 40414 or 40415 for what is none.
    public static func parse(_ document: Document) throws(QueryError) -> Collation? {
        var options = Collator.Options(locale: "")
        for element in document {
            switch element.name {
            case "version": continue
            case "locale": options.locale = try text(element)
            case "strength":
                guard let number = element.value.intExactly, (1...5).contains(number) else {
                    throw QueryError(
                        .badValue,
                        "Enumeration value '\(brief: element.value)' for field 'collation.strength' is not valid")
                }
                options.strength = number
            case "caseLevel": options.caseLevel = try flag(element)
            case "numericOrdering": options.numericOrdering = try flag(element)
            case "backwards": options.backwards = try flag(element)
            case "normalization": options.normalization = try flag(element)
            case "caseFirst": options.caseFirst = try text(element, among: ["off", "upper", "lower"])
            case "alternate": options.alternate = try text(element, among: ["non-ignorable", "shifted"])
            case "maxVariable": options.maxVariable = try text(element, among: ["punct", "space"])
            case let name: throw QueryError(ErrorCode(40415), "BSON field 'collation.\(name)' is an unknown field.")
            }
        }
        guard document.contains("locale") else {
            throw QueryError(ErrorCode(40414), "BSON field 'collation.locale' is missing but a required field")
        }
        if options.locale == "simple" {
            guard document.allSatisfy({ $0.name == "locale" || $0.name == "version" }) else {
                throw QueryError(
                    .badValue, "If 'locale=simple' no other fields should be set in a collation: \(brief: document)")
            }
            return nil
        }
        guard let collator = Collator.shared(options) else {
            throw QueryError(.badValue, "Field 'locale' is invalid in: \(brief: document)")
        }
        if collator.rules.backwards == true, options.strength == 1 {
            throw QueryError(.badValue, "'backwards' is invalid with 'strength' of 1 in: \(brief: document)")
        }
        if options.caseFirst ?? "off" != "off", options.strength < 3, !options.caseLevel {
            throw QueryError(
                .badValue,
                "'caseFirst' is invalid unless 'caseLevel' is on or 'strength' is greater than 2 in: \(brief: document)"
            )
        }
        return Collation(collator: collator)
    }

    private static func flag(_ element: Document.Element) throws(QueryError) -> Bool {
        guard case .bool(let flag) = element.value else {
            throw QueryError(
                .typeMismatch,
                "BSON field 'collation.\(element.name)' is the wrong type '\(element.value.type.alias)', expected type 'bool'"
            )
        }
        return flag
    }

    private static func text(_ element: Document.Element, among known: [String]? = nil) throws(QueryError) -> String {
        guard let text = element.value.stringValue else {
            throw QueryError(
                .typeMismatch,
                "BSON field 'collation.\(element.name)' is the wrong type '\(element.value.type.alias)', expected type "
                    + "'string'")
        }
        guard known?.contains(text) ?? true else {
            throw QueryError(
                .badValue, "Enumeration value '\(text)' for field 'collation.\(element.name)' is not a valid value.")
        }
        return text
    }

    /// With every option, as `listIndexes` and `listCollections` show it.
    public var document: Document {
        [
            "locale": .text(collator.locale), "caseLevel": .bool(options.caseLevel),
            "caseFirst": .text(options.caseFirst ?? "off"), "strength": .int32(Int32(options.strength)),
            "numericOrdering": .bool(options.numericOrdering), "alternate": .text(options.alternate ?? "non-ignorable"),
            "maxVariable": .text(options.maxVariable), "normalization": .bool(options.normalization == true),
            "backwards": .bool(options.backwards == true),
            // MongoDB restores a dump with no other.
            "version": "57.1",
        ]
    }

    /// Two collations compare alike whichever of the locales with the same rules they name.
    public static func == (left: Collation, right: Collation) -> Bool { left.collator.rules == right.collator.rules }

    public func hash(into hasher: inout Hasher) { hasher.combine(collator.rules) }

    // MARK: - Comparing

    /// Less than 0 when `left` goes first. The same as comparing the ``folded(_:)`` values.
    public func compare(_ left: Value, _ right: Value) -> Int { Value.compare(folded(left), folded(right)) }

    /// The value with the key of each string in the string's place.
    public func folded(_ value: Value) -> Value {
        switch value {
        case .string(let text), .symbol(let text): .string(key(of: text))
        case .document(let document): Collation.hasStrings(document) ? .document(folded(document)) : value
        case .array(let array):
            Collation.hasStrings(array.document) ? .array(BSONArray(array.map { folded($0) })) : value
        default: value
        }
    }

    private func folded(_ document: Document) -> Document {
        var builder = DocumentBuilder()
        for element in document { builder.append(element.name, folded(element.value)) }
        return builder.finish()
    }

    /// Whether ``folded(_:)`` may change the value.
    static func concerns(_ value: Value) -> Bool {
        switch value {
        case .string, .symbol: true
        case .document(let document): hasStrings(document)
        case .array(let array): hasStrings(array.document)
        default: false
        }
    }

    private static func hasStrings(_ document: Document) -> Bool {
        document.contains { concerns($0.value) }
    }

    /// The bytes by which a string is compared, as the bytes of another string.
    public func key(of text: BSONString) -> BSONString { BSONString(utf8: collator.key(of: text.utf8)[...]) }
}

extension Value {
    /// Less than 0 when `left` goes first under a collation; nil compares strings by their bytes.
    static func compare(_ left: Value, _ right: Value, under collation: Collation?) -> Int {
        collation?.compare(left, right) ?? compare(left, right)
    }
}
