import CairnBSON

/// The `_id` of the document that an upsert would insert, which a router has to know to choose its chunk.
package struct UpsertedID: Sendable {
    package let value: Value
    /// Whether the filter names it or fields within it. One more condition on `_id` would collide with those.
    package let isInFilter: Bool

    /// - Parameter newID: what it is where neither filter nor update gives one.
    /// - Throws: as ``Update/upsertDocument(filter:newID:)`` does.
    package init(filter: Filter, update: Value?, newID: Value, context: QueryContext) throws(QueryError) {
        func id(by update: Value) throws(QueryError) -> Value {
            try Update(parsing: update, context: context).upsertDocument(filter: filter, newID: newID)["_id"] ?? newID
        }
        isInFilter = filter.equalityFields.contains { $0.path.head == "_id" }
        // Whether a pipeline fails is for the group to say, which has its collation and its constants too.
        if !isInFilter, let update, update.asArray != nil, let computed = try? id(by: update) {
            value = computed
        } else {
            try WorkMeter.current?.checkEnd()
            value = try id(by: .document(Self.partAboutID(of: update?.asDocument)))
        }
    }

    /// The rest of an update may need array filters. A pipeline has no such part.
    private static func partAboutID(of update: Document?) -> Document {
        if let update, update.first?.name.hasPrefix("$") != true { return update.keeping(["_id"]) }
        var assigned = DocumentBuilder()
        for name in ["$set", "$setOnInsert"] {
            for field in update?[name]?.asDocument ?? [:] where field.name == "_id" || field.name.hasPrefix("_id.") {
                assigned.append(element: field)
            }
        }
        return ["$set": .document(assigned.finish())]
    }
}
