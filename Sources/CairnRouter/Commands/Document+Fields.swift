import CairnBSON
import CairnQuery

/// Reading a command's arguments: the type or MongoDB's error that names the field.
extension Document {
    func string(_ name: String) throws(QueryError) -> String? {
        guard let value = self[name] else { return nil }
        guard case .string(let string) = value else { throw .wrongType(name, value, "string") }
        return string.string
    }

    func nested(_ name: String) throws(QueryError) -> Document? { try self[name].nested(name) }

    /// The `collation` of a command or statement; an empty one is none.
    func givenCollation() throws(QueryError) -> Document? { try nested("collation")?.unlessEmpty }

    var unlessEmpty: Document? { isEmpty ? nil : self }

    func list(_ name: String) throws(QueryError) -> BSONArray? { try self[name].list(name) }

    func integer(_ name: String) throws(QueryError) -> Int64? { try self[name].integer(name) }

    func count(_ name: String) throws(QueryError) -> Int64? { try self[name].count(name) }

    func flag(_ name: String) -> Bool? { self[name].flag }
}

/// The same for a field that a parser has found by itself.
extension Optional<Value> {
    func nested(_ name: String) throws(QueryError) -> Document? {
        guard let value = self, value != .null else { return nil }
        guard case .document(let document) = value else { throw .wrongType(name, value, "object") }
        return document
    }

    func list(_ name: String) throws(QueryError) -> BSONArray? {
        guard let value = self, value != .null else { return nil }
        guard case .array(let array) = value else { throw .wrongType(name, value, "array") }
        return array
    }

    func integer(_ name: String) throws(QueryError) -> Int64? {
        guard let value = self, value != .null else { return nil }
        guard let number = value.nearestCount else { throw .wrongType(name, value, "number") }
        return number
    }

    /// An integer that may not be negative.
    func count(_ name: String) throws(QueryError) -> Int64? {
        guard let number = try integer(name) else { return nil }
        guard number >= 0 else {
            throw QueryError(.badValue, "BSON field '\(name)' value must be >= 0, actual value '\(number)'")
        }
        return number
    }

    /// Whether a flag is set; numbers count as in MongoDB, 0 for false.
    var flag: Bool? { flatMap { $0.isNumber || $0.type == .bool ? $0.isTruthy : nil } }
}

extension BSONArray {
    /// The elements, all of which must be documents.
    func documents(of name: String) throws(QueryError) -> [Document] {
        var documents: [Document] = []
        for value in self {
            guard case .document(let document) = value else {
                throw QueryError(
                    .typeMismatch,
                    "BSON field '\(name)' has an element of the wrong type '\(value.type.alias)', expected type 'object'"
                )
            }
            documents.append(document)
        }
        return documents
    }
}

extension QueryError {
    static func missing(_ field: String) -> QueryError { DeclaredField.missing(field) }

    static func wrongType(_ field: String, _ value: Value, _ expected: String) -> QueryError {
        QueryError(
            .typeMismatch, "BSON field '\(field)' is the wrong type '\(value.type.alias)', expected type '\(expected)'")
    }
}

extension Collation {
    /// Nil without a document, as for `simple`.
    static func parse(given: Document?) throws(QueryError) -> Collation? {
        guard let given else { return nil }
        return try parse(given)
    }
}
