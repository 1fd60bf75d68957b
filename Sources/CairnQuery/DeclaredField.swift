import CairnBSON

/// One field of a command, of a stage or of a document within them: its name and the values that it may have.
///
/// All refusals of a wrong type, an unknown word, an unknown field and a missing one come from here, with MongoDB's
/// codes. Null stands for an absent field.
package struct DeclaredField: Sendable {
    package indirect enum Kind: Sendable {
        /// Whatever its reader makes of it.
        case any
        /// The name of a collection, in a command's own field.
        case collection
        case string, object, array, bool, long, timestamp, uuid
        /// A truth value, for which numbers stand in.
        case flag
        case number
        /// A number whose ``Value/nearestCount`` is in the range.
        case count(ClosedRange<Int64>)
        /// One of these strings.
        case word([String])
        /// A document with these fields and no others.
        case record([DeclaredField])
        case list(Kind)
        /// A sort or a key pattern.
        case order
        /// The same, or the name of an index.
        case hint
    }

    package let name: String
    package let kind: Kind
    package let isRequired: Bool
    /// Whether `apiStrict` lets it pass.
    package let isStable: Bool

    package init(_ name: String, _ kind: Kind = .any, isRequired: Bool = false, isStable: Bool = true) {
        (self.name, self.kind, self.isRequired, self.isStable) = (name, kind, isRequired, isStable)
    }

    package static func unknown(_ path: String) -> QueryError {
        QueryError(.unknownField, "BSON field '\(path)' is an unknown field.")
    }

    package static func missing(_ path: String) -> QueryError {
        QueryError(.missingRequiredField, "BSON field '\(path)' is missing but a required field")
    }

    /// - Parameter path: what messages call the field.
    package func check(_ element: Document.Element, as path: @autoclosure () -> String) throws(QueryError) {
        guard element.type != .null, element.type != .undefined else {
            if isRequired { throw Self.missing(path()) }
            return
        }
        guard kind.accepts(element.type) else { throw kind.refusal(of: element.type, in: path()) }
        if kind.hasRules { try kind.check(element.value, as: path()) }
    }
}

extension DeclaredField.Kind {
    fileprivate func accepts(_ type: BSONType) -> Bool {
        switch self {
        case .any: true
        case .string, .collection, .word: type == .string
        case .object, .record, .order: type == .document
        case .hint: type == .document || type == .string
        case .array, .list: type == .array
        case .bool: type == .bool
        case .long: type == .int64
        case .timestamp: type == .timestamp
        case .uuid: type == .binary
        case .flag: type == .bool || type.isNumber
        case .number, .count: type.isNumber
        }
    }

    /// Whether more than the type has to be looked at.
    fileprivate var hasRules: Bool {
        switch self {
        case .uuid, .count, .word, .record, .list, .order, .hint: true
        default: false
        }
    }

    package func check(_ value: Value, as path: @autoclosure () -> String) throws(QueryError) {
        guard accepts(value.type) else { throw refusal(of: value.type, in: path()) }
        switch (self, value) {
        case (.record(let fields), .document(let document)): try fields.check(document, as: path())
        case (.list(let kind), .array(let array)): for element in array { try kind.check(element, as: path()) }
        case (.word(let words), .string(let text)) where !words.contains(text.string):
            throw QueryError(
                .badValue,
                "Enumeration value \(brief: value) for field '\(path())' is not a valid value. It takes "
                    + words.joined(separator: ", "))
        case (.count(let range), _) where !range.contains(value.nearestCount ?? 0):
            let bound = value.nearestCount ?? 0 < range.lowerBound ? ">= \(range.lowerBound)" : "<= \(range.upperBound)"
            throw QueryError(.badValue, "BSON field '\(path())' value must be \(bound), actual value '\(value)'")
        case (.order, .document(let keys)), (.hint, .document(let keys)):
            guard keys.contains("$natural"), value != ["$natural": 1], value != ["$natural": -1] else { break }
            throw QueryError(.badValue, "$natural in '\(path())' must stand alone, and be 1 or -1")
        case (.uuid, .binary(let binary)) where binary.subtype != .uuid || binary.data.count != 16:
            throw QueryError(
                binary.subtype == .uuid ? .invalidUUID : .typeMismatch,
                "BSON field '\(path())' must be a UUID: 16 bytes of subtype 4")
        default: break
        }
    }

    package func refusal(of type: BSONType, in path: String) -> QueryError {
        // The odd apostrophes are MongoDB's.
        let expected: String
        switch self {
        case .collection: return QueryError(.invalidNamespace, "collection name has invalid type \(type.alias)")
        case .hint: return QueryError(.failedToParse, "Hint must be a string or an object, not \(type.alias)")
        case .flag: expected = "types '[bool, long, int, decimal, double']"
        case .number, .count: expected = "types '[long, int, decimal, double']"
        default: expected = "type '\(BSONType.allCases.first(where: accepts)?.alias ?? "any")'"
        }
        return QueryError(.typeMismatch, "BSON field '\(path)' is the wrong type '\(type.alias)', expected \(expected)")
    }
}

extension [DeclaredField] {
    /// Sees that a document has the required ones of these fields, and no others.
    package func check(_ document: Document, as path: @autoclosure () -> String) throws(QueryError) {
        for element in document {
            guard let field = first(where: { element.isNamed($0.name) }) else {
                throw DeclaredField.unknown("\(path()).\(element.name)")
            }
            try field.check(element, as: "\(path()).\(field.name)")
        }
        for field in self where field.isRequired && !document.contains(field.name) {
            throw DeclaredField.missing("\(path()).\(field.name)")
        }
    }

    /// The arguments of a stage or an operator, checked and without those that are null.
    ///
    /// - Parameter notObject: the code for a value that is no document.
    package func read(_ value: Value, as path: String, notObject: ErrorCode = .typeMismatch) throws(QueryError)
        -> Document
    {
        guard case .document(let document) = value else {
            throw QueryError(notObject, "\(path) must be an object, but is of type \(value.type.alias)")
        }
        try check(document, as: path)
        return document.withoutNulls { element in first { element.isNamed($0.name) }?.kind }
    }
}

extension Document {
    /// Without the nulls that stand for absent fields. For a field that takes any value, null is one.
    package func withoutNulls(kind: (Element) -> DeclaredField.Kind?) -> Document {
        func isAbsent(_ element: Element) -> Bool {
            guard element.type == .null || element.type == .undefined, let kind = kind(element) else { return false }
            if case .any = kind { return false }
            return true
        }
        guard contains(where: isAbsent) else { return self }
        var builder = DocumentBuilder(capacity: byteCount)
        for element in self where !isAbsent(element) { builder.append(element: element) }
        return builder.finish()
    }
}
