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
        let given = try fields.read(.document(document), as: "collation")
        var options = Collator.Options(locale: given["locale"]?.stringValue ?? "")
        if let strength = given["strength"]?.nearestCount { options.strength = Int(strength) }
        if let flag = given["caseLevel"]?.asBool { options.caseLevel = flag }
        if let flag = given["numericOrdering"]?.asBool { options.numericOrdering = flag }
        if let word = given["maxVariable"]?.stringValue { options.maxVariable = word }
        (options.backwards, options.normalization) = (given["backwards"]?.asBool, given["normalization"]?.asBool)
        (options.caseFirst, options.alternate) = (given["caseFirst"]?.stringValue, given["alternate"]?.stringValue)
        if options.locale == "simple" { return nil }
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

    private static let fields =
        [
            DeclaredField("locale", .string, isRequired: true), DeclaredField("version", .string),
            DeclaredField("strength", .count(1...5)), DeclaredField("caseFirst", .word(["off", "upper", "lower"])),
            DeclaredField("alternate", .word(["non-ignorable", "shifted"])),
            DeclaredField("maxVariable", .word(["punct", "space"])),
        ] + ["caseLevel", "numericOrdering", "backwards", "normalization"].map { DeclaredField($0, .bool) }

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
