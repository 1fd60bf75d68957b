import CairnBSON
import CairnProtocol
import CairnRouter

/// A collection or a view without its documents, in the terms of MongoDB's commands.
package struct CollectionDefinition: Codable, Equatable, Sendable {
    /// Its number in a Cairn's catalog. A copy that takes its place has another.
    var id: Int64 = 0
    /// What stays when it is renamed, sharded or moved.
    var uuid: Binary
    var database: String
    var name: String
    /// For `create`.
    var options: Document
    /// For `createIndexes`; without that of `_id`.
    var indexes: [Document]
    /// The groups of a Cairn that had its documents.
    var groups: [Int64] = []
    /// False for the result of a `$out` that has not got its name yet.
    var isVisible = true

    package var fullName: String { "\(database).\(name)" }
    var isView: Bool { options.contains("viewOn") }
    var isCapped: Bool { options["capped"]?.isTruthy == true }

    /// Whether one of its indexes can be kept only by a single group.
    var needsOneGroup: Bool {
        indexes.contains { index in
            IndexDescriptor(
                id: .records, name: "", key: index["key"]?.asDocument ?? Document(),
                isUnique: index["unique"]?.isTruthy == true, options: index.keeping(["collation", "prepareUnique"])
            ).needsOneGroup
        }
    }

    func namespace() throws -> Namespace { try Namespace(database: database, collection: name) }
}
