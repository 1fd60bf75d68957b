import CairnBSON

/// The name of a user or of a role, with the database that it was made in. It is compared by its bytes.
package struct Name: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// What documents call the name's first half.
    package enum Kind: String, Sendable {
        case user, role
    }

    package static let bytesMax = 512
    /// The database of the users who log in with a certificate.
    package static let external: BSONString = "$external"

    package let name: BSONString
    package let database: BSONString

    /// Copies the bytes, so that a name keeps no message in memory.
    package init(_ name: BSONString, in database: BSONString) {
        self.name = BSONString(utf8: Array(name.utf8)[...])
        self.database = BSONString(utf8: Array(database.utf8)[...])
    }

    /// Reads a name in `database`, or `{user, db}` or `{role, db}`.
    package init(_ kind: Kind, parsing value: Value?, in database: BSONString) throws(QueryError) {
        if let name = value?.asString {
            self.init(name, in: database)
        } else if let name = value?.asDocument?[kind.rawValue]?.asString, let own = value?.asDocument?["db"]?.asString {
            self.init(name, in: own)
        } else {
            throw QueryError(.badValue, "a \(kind) is a name, or {\(kind): <name>, db: <database>}")
        }
    }

    /// Reads an array of roles, and leaves out repetitions.
    package static func roles(_ value: Value?, in database: BSONString) throws(QueryError) -> [Name] {
        guard let list = value?.asArray else { throw QueryError(.badValue, "'roles' must be an array") }
        var names: [Name] = []
        for item in list { names.append(try Name(.role, parsing: item, in: database)) }
        return names.unique
    }

    package func document(_ kind: Kind) -> Document {
        Document().appending(kind.rawValue, .string(name)).appending("db", .string(database))
    }

    /// The `_id` of its document in MongoDB.
    var identifier: Value { .text("\(database).\(name)") }

    /// The `uid` of a user's sessions; nil stands for nobody.
    package static func digest(of user: Name?) -> [UInt8] {
        Mechanism.scramSHA256.hash(Array((user?.description ?? "").utf8))
    }

    package var description: String { "\(name)@\(database)" }

    package static func < (left: Name, right: Name) -> Bool {
        (left.database, left.name) < (right.database, right.name)
    }
}

extension [Name] {
    var unique: [Name] {
        var seen: Set<Name> = []
        return filter { seen.insert($0).inserted }
    }

    package func value(_ kind: Name.Kind) -> Value { .list(map { .document($0.document(kind)) }) }
}
