import CairnBSON
import CairnProtocol
import CairnQuery

/// A collection's full name, `database.collection`.
public struct Namespace: Hashable, Sendable, CustomStringConvertible {
    public let database: String
    public let collection: String

    /// The longest full name, as MongoDB has it.
    package static let bytesMax = 255

    /// - Throws: `InvalidNamespace` (73) when MongoDB would refuse one of the names.
    public init(database: String, collection: String) throws(QueryError) {
        try Namespace.check(database: database)
        guard database.utf8.count + 1 + collection.utf8.count <= Namespace.bytesMax, !collection.isEmpty,
            !collection.utf8.contains(0), !collection.utf8.contains(UInt8(ascii: "$")),
            collection.utf8.first != UInt8(ascii: ".")
        else { throw QueryError(.invalidNamespace, "Invalid namespace specified '\(database).\(collection)'") }
        self.database = database
        self.collection = collection
    }

    /// For names that were checked when the collection was made.
    init(trusted database: String, _ collection: String) {
        self.database = database
        self.collection = collection
    }

    init(_ descriptor: CollectionDescriptor) { self.init(trusted: descriptor.database, descriptor.name) }

    /// Splits a full name at its first dot.
    package init(parsing fullName: String) throws(QueryError) {
        let names = fullName.splitAtDots(maxSplits: 1)
        guard names.count == 2 else {
            throw QueryError(.invalidNamespace, "Invalid namespace specified '\(fullName)'")
        }
        try self.init(database: String(names[0]), collection: String(names[1]))
    }

    /// Zero, slash, backslash, dot, space, quotation mark, dollar.
    private static let forbidden: [UInt8] = [0, 0x2F, 0x5C, 0x2E, 0x20, 0x22, 0x24]

    /// Bytes of a name beyond which it is refused before it comes to a loop, to be copied, hashed and quoted there.
    package static let handledBytesMax = 64 << 10

    package static func checkLength(_ byteCount: Int) throws(QueryError) {
        guard byteCount > handledBytesMax else { return }
        throw QueryError(.invalidNamespace, "Invalid namespace specified: a name of \(byteCount) bytes")
    }

    package static func check(database: String) throws(QueryError) {
        guard !database.isEmpty, database.utf8.count < 64, !database.utf8.contains(where: forbidden.contains) else {
            throw QueryError(.invalidNamespace, "Invalid database name: '\(database)'")
        }
    }

    /// The catalog is changed by commands about collections, never by hand.
    func checkWritable() throws(QueryError) {
        if database == "config" {
            throw QueryError(.unauthorized, "database 'config' holds the catalog and is changed by Cairn alone")
        }
        if collection == ResolvedView.systemViews {
            throw QueryError(.invalidNamespace, "cannot write to '\(self)', which shows the views of its database")
        }
    }

    /// Of the names that begin with `system.`, a client may make only that of stored scripts.
    func checkCreatable(asView isView: Bool = false) throws(QueryError) {
        guard collection.isBelow("system"), isView || collection != "system.js" else { return }
        throw QueryError(.invalidNamespace, "Invalid system namespace: \(self)")
    }

    /// By their bytes, as the catalog and privileges tell names apart. Strings would take `é` for `e` with an accent.
    public static func == (left: Namespace, right: Namespace) -> Bool {
        left.collection.hasBytes(of: right.collection) && left.database.hasBytes(of: right.database)
    }

    public var description: String { "\(database).\(collection)" }
}
