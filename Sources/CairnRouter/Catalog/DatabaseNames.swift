import CairnBSON
import CairnProtocol

// No two databases have names that differ in case only. A database exists while it has a collection, so the router
// that gives it its first one reserves the spelling meanwhile, in `CatalogCollections.names`:
// `{_id: name in lower case, spelling, until}`.
extension CatalogStore {
    /// Longer than a transaction lasts, whose collections get into the catalog with its commit.
    private static let reservationMilliseconds: Int64 = 120_000

    /// Has `enter` put a collection of that database into the catalog.
    ///
    /// - Throws: code 13297 when the database is new, and there is one whose name differs in case only.
    func entering<Outcome>(
        database name: String, _ context: CommandContext, _ enter: () async throws(QueryError) -> Outcome
    ) async throws(QueryError) -> Outcome {
        // A name has no backslash, so it cannot end its quotation.
        guard try await database(matching: ["^\\Q\(name).\\E"], context) == nil else { return try await enter() }
        let key = Value.string(BSONString(utf8: name.utf8.map { Self.isLetter($0) ? $0 | 0x20 : $0 }[...]))
        try await reserve(name, as: key, context)
        let release: Document = ["q": ["_id": key, "spelling": .text(name)], "limit": 1]
        if let other = try await database(matching: Self.otherSpellings(of: name), context) {
            _ = try? await ask(.delete, CatalogCollections.names, documents: [release], context)
            throw Self.differsInCase(name, from: "already have: [\(other)]")
        }
        // After an error the entry may still be on its way, so the reservation is left to expire.
        let result = try await enter()
        if context.clientsTransaction == nil {
            _ = try? await ask(.delete, CatalogCollections.names, documents: [release], context)
        }
        return result
    }

    private func reserve(_ name: String, as key: Value, _ context: CommandContext) async throws(QueryError) {
        let now = clock.wallMilliseconds
        let isFree: Value = [["spelling": .text(name)], ["until": ["$lt": .date(milliseconds: now)]]]
        let reservation: Value = [
            "spelling": .text(name), "until": .date(milliseconds: now + Self.reservationMilliseconds),
        ]
        let statement: Document = ["q": ["_id": key, "$or": isFree], "u": ["$set": reservation], "upsert": true]
        if try await attempt(.update, CatalogCollections.names, statement, context) { return }
        throw Self.differsInCase(name, from: "(it is being made just now)")
    }

    private func database(matching patterns: [String], _ context: CommandContext) async throws(QueryError) -> String? {
        let values = patterns.map { Value.regex(RegularExpression(pattern: BSONString($0), options: "")) }
        var body = FindBody(filter: ["ns": ["$in": .array(BSONArray(values))]], projection: ["db": 1], first: 1)
        body.hint = "ns_1"
        let reply = try await ask(.find, CatalogCollections.collections, body: body.document, context)
        return reply.documents.first?["db"]?.stringValue
    }

    /// A pattern for each letter that may be the first to differ: so the index on names bounds the search.
    private static func otherSpellings(of name: String) -> [String] {
        let bytes = Array(name.utf8)
        return bytes.indices.filter { isLetter(bytes[$0]) }.map { place in
            let beginning = String(decoding: bytes[..<place] + [bytes[place] ^ 0x20], as: UTF8.self)
            return "^\\Q\(beginning)\\E(?i)\\Q\(String(decoding: bytes[(place + 1)...], as: UTF8.self)).\\E"
        }
    }

    private static func isLetter(_ byte: UInt8) -> Bool { (0x61...0x7A).contains(byte | 0x20) }

    private static func differsInCase(_ name: String, from other: String) -> QueryError {
        QueryError(.databaseDifferCase, "db already exists with different case \(other) trying to create [\(name)]")
    }
}
