import CairnBSON
import CairnQuery

extension Router {
    /// - Throws: code 13297 when the database is new, and there is one whose name differs in case only.
    func checkCase(ofDatabase name: String, _ context: CommandContext) async throws(QueryError) {
        func database(matching patterns: [String]) async throws(QueryError) -> String? {
            let values = patterns.map { Value.regex(RegularExpression(pattern: BSONString($0), options: "")) }
            var body = FindBody(filter: ["ns": ["$in": .array(BSONArray(values))]], projection: ["db": 1], first: 1)
            body.hint = "ns_1"
            let reply = try await askCatalog(.find, CatalogCollections.collections, body: body.document, context)
            return reply.documents.first?["db"]?.stringValue
        }
        // A name has no backslash, so it cannot end its quotation.
        guard try await database(matching: ["^\\Q\(name).\\E"]) == nil else { return }
        // A pattern for each letter that may be the first to differ: so the index on names bounds the search.
        let others = name.indices.filter { name[$0].isASCII && name[$0].isLetter }.map { place in
            let other = name[place].isLowercase ? name[place].uppercased() : name[place].lowercased()
            return "^\\Q\(name[..<place])\(other)\\E(?i)\\Q\(name[place...].dropFirst()).\\E"
        }
        guard let found = try await database(matching: others) else { return }
        throw QueryError(
            ErrorCode(13297),
            "db already exists with different case already have: [\(found)] trying to create [\(name)]")
    }
}
