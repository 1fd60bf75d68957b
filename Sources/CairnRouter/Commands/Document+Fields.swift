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
        switch value {
        case .int32(let number): return Int64(number)
        case .int64(let number): return number
        case .double(let number):
            // A number beyond the range counts as the nearest that is in it, as MongoDB has it.
            if number.isNaN { return 0 }
            if number >= 9.2e18 { return .max }
            if number <= -9.2e18 { return .min }
            return Int64(number)
        case .decimal128:
            guard let whole = value.asInt64Exactly else { throw .wrongType(name, value, "long") }
            return whole
        default: throw .wrongType(name, value, "number")
        }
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
    var flag: Bool? {
        switch self {
        case .bool(let flag): flag
        case .int32(let number): number != 0
        case .int64(let number): number != 0
        case .double(let number): number != 0
        default: nil
        }
    }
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
    static func missing(_ field: String) -> QueryError {
        QueryError(.missingRequiredField, "BSON field '\(field)' is missing but a required field")
    }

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
