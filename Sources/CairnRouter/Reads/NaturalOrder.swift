import CairnBSON
import CairnProtocol
import CairnQuery

// The order of documents of which nobody asked an order, and of those that are equal to the order asked.
//
// Programs lean on getting them as they were inserted. Where records are by birth, each group sends its results with
// their ranks (`RankedDocument`), and the router merges them into the order that one group would give.
//
// Where records are by `_id`, groups may be of a level that knows no ranks, so the router merges by `_id`. If a group
// goes by an index then, what is merged is in no order, but the same every time.
extension CollectionDescriptor {
    /// What the results of several groups are merged by.
    func mergeOrder(sortedBy sort: SortSpecification?) throws(QueryError) -> SortSpecification {
        let hasBirths = layout == .byBirth
        let order = if let sort { sort } else { try SortSpecification(parsing: hasBirths ? [:] : ["_id": 1]) }
        return order.breakingTies(as: indexes.map(\.key), byRank: hasBirths)
    }
}

extension FindBody {
    /// How what comes of several groups is merged when the query has no order, and what each group is then asked for
    /// instead.
    ///
    /// - Returns: nil where documents come group by group.
    func inNaturalOrder(
        of descriptor: CollectionDescriptor
    ) throws(QueryError) -> (query: FindBody, order: SortSpecification, shape: FindShape?)? {
        if descriptor.layout == .byBirth { return (self, try descriptor.mergeOrder(sortedBy: nil), nil) }
        guard descriptor.layout == .byID, !returnsKey, !showsRecordID else { return nil }
        guard let pattern = naturalPattern(of: descriptor) else { return nil }
        let order = try SortSpecification(parsing: pattern, collation: nil)
        guard let projection, let shown = projection["_id"], !shown.isTruthy else { return (self, order, nil) }
        // An index may have all that is wanted of a few documents, if that is not their `_id`.
        let isInclusion = projection.contains { !$0.isNamed("_id") && $0.value.isTruthy }
        guard !isInclusion || filter.isEmpty || descriptor.indexes.isEmpty else { return nil }
        var asked = self
        var hidden = self
        hidden.projection = ["_id": 0]
        let rest = projection.removing("_id")
        asked.projection = rest.isEmpty ? nil : rest
        return (asked, order, try FindShape(hidden, in: QueryContext()))
    }

    /// The fields by whose values the documents of a group come, as far as the query says.
    private func naturalPattern(of descriptor: CollectionDescriptor) -> Document? {
        if let natural = sort?["$natural"] ?? hint?.asDocument?["$natural"] {
            return ["_id": natural.numericDouble.map { $0 < 0 } == true ? -1 : 1]
        }
        let pattern: Document
        switch hint {
        case nil: return ["_id": 1]
        case .document(let given)?: pattern = given
        case .string(let name)? where name == descriptor.idIndexName: pattern = ["_id": 1]
        case .string(let name)?:
            guard let index = descriptor.index(named: name.string) else { return nil }
            pattern = index.key
        default: return nil
        }
        // By the fields of the index, as long as they are sent. A sort by more than 32 is refused.
        let isPlain = pattern.prefix(33).allSatisfy { $0.value.numericDouble != nil && !$0.name.string.contains("$") }
        return projection == nil && isPlain && !pattern.isEmpty ? pattern : nil
    }
}

extension Pipeline {
    /// The pipeline as two, for a collection whose groups each do the first part.
    func split(over descriptor: CollectionDescriptor) throws(QueryError) -> Split {
        guard descriptor.layout == .byID else {
            return split(keepsOrder: descriptor.layout == .byBirth && descriptor.soleOwner == nil)
        }
        // As in a query, an index may have all that is wanted.
        let mayBeCovered = descriptor.indexes.isEmpty ? false : try !leading().filter.source.isEmpty
        return split(keepsID: !mayBeCovered)
    }
}

extension Pipeline.Split {
    /// Stages that take documents one after the other, so that their order is that of the result.
    private static let streaming: Set<String> = [
        "$match", "$project", "$addFields", "$set", "$unset", "$replaceRoot", "$replaceWith", "$unwind", "$redact",
        "$limit", "$skip", "$lookup", "$graphLookup",
    ]

    /// What the documents of several groups are merged by.
    func order(in descriptor: CollectionDescriptor) throws(QueryError) -> SortSpecification? {
        if let sorted { return try descriptor.mergeOrder(sortedBy: sorted.by) }
        let isStreaming = merge.first?.first.map { Self.streaming.contains($0.name.string) } ?? true
        let isMerged = descriptor.layout == .byBirth ? keepsDocuments : descriptor.layout == .byID && isStreaming
        return isMerged ? try descriptor.mergeOrder(sortedBy: nil) : nil
    }
}
