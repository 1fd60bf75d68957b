import CairnBSON

/// All that sets one kind of index apart: how it is specified, what its keys are made of, and which keys a document
/// has. Building, validating and rebuilding are the same for all kinds.
package protocol IndexKind: Sendable {
    static var traits: IndexTraits { get }

    /// The key pattern and the kind's own options as they are stored and listed, with the defaults filled in.
    ///
    /// - Parameter specification: as a client has given it.
    static func canonical(_ pattern: Document, _ specification: Document) throws(QueryError) -> (Document, Document)

    /// - Parameters:
    ///   - pattern: in its canonical form, as `options` are.
    ///   - isSparse: whether documents that have none of the fields are left out.
    /// - Throws: code 67 (CannotCreateIndex) and its neighbours for what is no such index.
    init(pattern: Document, options: Document, isSparse: Bool) throws(QueryError)

    /// One for each value of a key.
    var fields: [KeyField] { get }
    /// The paths of which keys are made. A last name of `$**` stands for all below.
    var sourcePaths: [FieldPath] { get }

    /// - Throws: MongoDB's code for a document that cannot be in such an index.
    func extract(from document: Document) throws(QueryError) -> IndexKeyExtractor.Extraction
}

extension IndexKind {
    package static func canonical(_ pattern: Document, _: Document) throws(QueryError) -> (Document, Document) {
        (pattern, Document())
    }
}

/// What holds of every index of a kind.
package struct IndexTraits: Sendable {
    /// What stands for it in a key pattern, and in messages.
    package let name: String
    /// Whether a document has a key whatever its fields are, with one value for each field of the pattern.
    package var hasEveryDocument = false
    /// The options that only this kind has.
    package var options: [String] = []
    /// The options of other indexes that it cannot have.
    package var refusedOptions: [String: ErrorCode] = [:]
    /// To be raised whenever a document gets other entries, so that stored indexes are rebuilt.
    package var rules: String?
    /// Whether its entries depend on the version of ICU, as those under a collation do.
    package var dependsOnUnicode = false
    /// How many bytes of a string cost as much work as an entry.
    package var bytesOfEntry = 256
    /// Whether each element of an array makes entries of its own.
    package var spreadsArrays = true
    /// Whether it is one of MongoDB's search indexes, which have commands and names of their own. Its key pattern is
    /// `{$NAME: 1}`, and its option `definition` says the rest.
    package var isSearch = false
    /// Whether it finds `unique: true` among its options, and makes other keys then. So it stays as it was made.
    package var hasOtherKeysIfUnique = false
}

/// One value of an index's keys.
package struct KeyField: Sendable {
    package enum Content: Equatable, Sendable {
        /// What the document has, so that entries are in its order and can stand in for it.
        case value
        case hash
        /// Of a wildcard index: where the next value was found.
        case path
        case term
        case cell(Grid)
    }

    package let content: Content
    package var isDescending = false
}

/// The kinds of index that there are.
package enum IndexKinds {
    private static let all: [any IndexKind.Type] = [
        OrderedIndex.self, HashedIndex.self, WildcardPaths.self, TextIndex.self, SphereIndex.self, PlaneIndex.self,
    ]

    private static let searchKinds: [BSONString: any IndexKind.Type] = [
        "$search": SearchIndex.self, "$vectorSearch": VectorIndex.self,
    ]

    /// The options that belong to one kind.
    package static let options = Set(all.flatMap { $0.traits.options })

    /// The kind that a key pattern asks for. What no kind can make of it is left to that kind's initializer.
    package static func kind(of pattern: Document) -> any IndexKind.Type {
        if let name = pattern.first?.name, name.hasPrefix("$"), let kind = searchKinds[name] { return kind }
        return switch pattern.first(where: { $0.value.asString != nil })?.value.stringValue {
        case "hashed": HashedIndex.self
        case "text": TextIndex.self
        case "2dsphere": SphereIndex.self
        case "2d": PlaneIndex.self
        default: pattern.contains(where: WildcardPaths.isWildcard) ? WildcardPaths.self : OrderedIndex.self
        }
    }

    /// The fields of a key pattern, checked.
    ///
    /// - Parameter special: what the fields hold that name the kind instead of a direction.
    static func fields(
        of pattern: Document, naming special: (kind: String, content: KeyField.Content)? = nil
    ) throws(QueryError) -> (paths: [FieldPath], fields: [KeyField]) {
        var (paths, fields) = ([FieldPath](), [KeyField]())
        for element in pattern {
            guard !element.name.isEmpty else {
                throw QueryError(.cannotCreateIndex, "Index keys cannot be an empty field name.")
            }
            fields.append(try field(element.value, special))
            let path = try path(element.name.string)
            if paths.contains(path) { throw QueryError(.badValue, "Field '\(path)' appears twice in the key pattern") }
            paths.append(path)
            guard paths.count <= IndexKeyExtractor.fieldsMax else {
                throw QueryError(ErrorCode(13103), "too many compound keys")
            }
        }
        return (paths, fields)
    }

    static func path(_ name: String) throws(QueryError) -> FieldPath {
        guard let path = try? FieldPath(name) else {
            throw QueryError(.cannotCreateIndex, "Index keys cannot contain an empty field.")
        }
        // The parts of a DBRef are the only names that may start so.
        for name in path.components.map(\.name) where name.hasPrefix("$") && !["$ref", "$id", "$db"].contains(name) {
            throw QueryError(
                .cannotCreateIndex, "Index key contains an illegal field name: field name starts with '$'.")
        }
        return path
    }

    static func field(
        _ value: Value, _ special: (kind: String, content: KeyField.Content)? = nil
    ) throws(QueryError) -> KeyField {
        switch value.stringValue {
        case nil: break
        case special?.kind: return KeyField(content: special!.content)
        case "hashed", "text", "2d", "2dsphere":
            throw QueryError(.cannotCreateIndex, "Can't use more than one index plugin for a single index.")
        case "columnstore":
            throw QueryError(.commandNotSupported, "indexes of kind 'columnstore' are not supported")
        case let name?: throw QueryError(.cannotCreateIndex, "Unknown index plugin '\(name)'")
        }
        guard value.isNumber else {
            throw QueryError(
                .cannotCreateIndex,
                "Values in v:2 index key pattern cannot be of type \(value.type.alias). Only numbers > 0, numbers < 0, "
                    + "and strings are allowed.")
        }
        guard let number = value.numericDouble, number != 0, !number.isNaN else {
            throw QueryError(.cannotCreateIndex, "Values in the index key pattern cannot be 0.")
        }
        return KeyField(content: .value, isDescending: number < 0)
    }

    /// An option that has to be a number, if it is given.
    static func number(_ name: String, in specification: Document) throws(QueryError) -> Double? {
        guard let value = specification[name] else { return nil }
        guard let number = value.numericDouble else {
            throw QueryError(.typeMismatch, "The field '\(name)' must be a number, but got \(value.type.alias)")
        }
        return number
    }
}
