import CairnBSON
import CairnRouter

/// A database or a collection to restore, and the name that it is to have.
package struct Selection: Sendable, CustomStringConvertible {
    package let description: String
    private let from: (database: String, collection: String?)
    private let to: (database: String, collection: String?)

    /// Reads `NAME` or `NAME=NEW`, where both are databases or both `DATABASE.COLLECTION`.
    package init(_ text: String) throws {
        let names = try text.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map {
            name -> (database: String, collection: String?) in
            guard name.utf8.contains(UInt8(ascii: ".")) else {
                try Namespace.check(database: String(name))
                return (String(name), nil)
            }
            let parsed = try Namespace(parsing: String(name))
            return (parsed.database, parsed.collection)
        }
        (description, from, to) = (text, names[0], names[names.count - 1])
        guard (from.collection == nil) == (to.collection == nil) else {
            throw TransferError("'\(text)': write DATABASE=NEW, or DATABASE.COLLECTION=DATABASE.NEW")
        }
    }

    /// - Returns: nil if the collection is not meant.
    func name(for collection: CollectionDefinition) throws -> Namespace? {
        guard BSONString(collection.database) == BSONString(from.database),
            from.collection.map({ BSONString($0) == BSONString(collection.name) }) ?? true
        else { return nil }
        return try Namespace(database: to.database, collection: to.collection ?? collection.name)
    }
}
