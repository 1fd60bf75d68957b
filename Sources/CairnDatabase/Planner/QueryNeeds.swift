import CairnQuery

/// What a query looks at of the documents that it finds.
struct QueryNeeds {
    /// The paths that are shown or computed with; nil when it may be anything.
    let shown: [FieldPath]?
    let filter: Filter
    let sort: SortSpecification?
    /// Set where one document may stand for others, with how the query compares their values.
    var representative: Representative?
    var collation: Collation?
    /// Whether the result is the same in whatever order the documents come.
    var ignoresOrder = false

    /// How entries alone answer the query by this plan; nil when documents are needed.
    func covering(by plan: Plan) -> Covering? {
        guard let shown, case .index(let index, let bounds, _) = plan.access, !index.isOnID else {
            return nil
        }
        var needs = Set(shown)
        if !bounds.isExact {
            guard let asked = filter.neededPaths else { return nil }
            needs.formUnion(asked)
        }
        if let sort, !plan.providesSort { needs.formUnion(sort.fields.map(\.path)) }
        return Covering(index, needs: needs)
    }

    /// What a ``SkipScan`` may skip by this plan; nil when every entry counts.
    func runs(by plan: Plan) -> SkipScan.Runs? {
        guard let representative, case .index(let index, let bounds, _) = plan.access, !index.isOnID,
            index.extractor.traits.hasEveryDocument, bounds.mergedFields == 0, bounds.isExact || filter.isAlwaysTrue,
            let field = index.paths.firstIndex(of: representative.path),
            (0...field).allSatisfy(index.extractor.holdsValue),
            // Strings that the index holds for equal are one run, so they have to be one value to the query.
            index.collation == nil || index.collation == collation
        else { return nil }
        // A document with an array is in several runs. That does no harm where all its values count, and all runs.
        let takesAllValues = representative.choice == .anyWithValue && field == 0 && filter.isAlwaysTrue
        guard !index.isMultikey || takesAllValues else { return nil }
        return SkipScan.Runs(fields: Array(index.descending[...field]), choice: representative.choice)
    }

    /// Whether the plan looks up or makes a document for each entry.
    func makesDocuments(by plan: Plan) -> Bool { !(plan.isExact && shown?.isEmpty == true) && runs(by: plan) == nil }
}
