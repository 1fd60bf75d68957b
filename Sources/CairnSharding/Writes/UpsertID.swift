import CairnBSON
import CairnQuery

extension Router {
    /// The `_id` that the document of an upsert will have: what filter or update say, or a new one.
    func upsertID(filter: Document, update: Value?, variables: Document?) throws(QueryError) -> Value {
        var context = QueryContext()
        for variable in variables ?? Document() { context.variables.append((variable.name.string, variable.value)) }
        if let id = try Filter(parsing: filter, context: context).idEquality { return id }
        if case .document(let update)? = update {
            if let id = update["_id"] { return id }
            for name in ["$set", "$setOnInsert"] {
                if case .document(let fields)? = update[name], let id = fields["_id"] { return id }
            }
        }
        return .objectID(makeObjectID())
    }
}
