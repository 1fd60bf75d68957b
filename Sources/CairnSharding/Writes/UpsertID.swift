import CairnBSON
import CairnQuery

extension Router {
    /// The `_id` that the document of an upsert will have: what filter or update say, or a new one.
    func upsertID(
        filter: Document, update: Value?, variables: Document?, _ context: CommandContext
    ) async throws(QueryError) -> Value {
        let named = try await hereOrApart(reading: filter.byteCount, context) { () throws(QueryError) in
            let environment = QueryContext(variables: variables?.map { ($0.name.string, $0.value) } ?? [])
            return try Filter(parsing: filter, context: environment).idEquality
        }
        if let named { return named }
        if case .document(let update)? = update {
            if let id = update["_id"] { return id }
            for name in ["$set", "$setOnInsert"] {
                if case .document(let fields)? = update[name], let id = fields["_id"] { return id }
            }
        }
        return .objectID(makeObjectID())
    }
}
