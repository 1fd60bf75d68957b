import CairnBSON

extension Pipeline {
    /// A pipeline as two: one that every group of replicas runs over its own documents, one that runs over what they
    /// give, wherever the answer is put together.
    ///
    /// - Invariant: running `merge` over the concatenated results of `shard` gives what the whole pipeline gives over
    ///   all documents, up to an order that the pipeline leaves open.
    public struct Split: Sendable {
        /// Parses with `allowsInternal: true`.
        public let shard: [Document]
        /// Parses with `allowsInternal: true`.
        public let merge: [Document]
        /// When each shard's results come in an order: that order, and what is left of `merge` for one who merges the
        /// streams by it instead of sorting again.
        public let sorted: (by: SortSpecification, merge: [Document])?
        /// False where each shard's results are made of several documents, and so have no place among the others'.
        public var keepsDocuments = true
        /// Set where the merge looks at no more of a shard's sorted results than these.
        public var representative: Representative?
    }

    /// Whether a pipeline that it runs over another collection needs a further one.
    public var hasNestedJoins: Bool {
        steps.contains { step in
            switch step.stage {
            case .lookup(let lookup): lookup.hasNestedJoins
            case .unionWith(_, let pipeline, _): pipeline.needsForeignDocuments
            case .facet(let facets): facets.contains { $0.pipeline.hasNestedJoins }
            default: false
            }
        }
    }

    /// Cuts the pipeline where documents of different groups have to meet.
    ///
    /// - Parameter keepsID: whether what the groups give is merged by `_id`. Then a stage that takes it away, or puts something else in
    ///   its place, runs after the merge, unless a later stage leaves nothing of the order.
    /// - Parameter keepsOrder: whether the shards' documents are interleaved in the collection's order. Then a group
    ///   whose result depends on that order runs after the merge.
    public func split(keepsID: Bool = false, keepsOrder: Bool = false) -> Split {
        var shard: [Document] = []
        var isNarrow = false
        for (index, step) in steps.enumerated() {
            // Both are worked out at the cut only; at each stage that would be quadratic.
            var rest: [Document] { steps[(index + 1)...].map(\.source) }
            // Of documents that meet the others whole, only what is looked at there.
            var narrowing: [Document] {
                isNarrow ? [] : FieldNeeds.of(steps[index...]).map { [$0.projection(withID: keepsID)] } ?? []
            }
            switch step.stage {
            case .transform(let transform)
            where keepsID && !transform.keepsID && steps[index...].allSatisfy(\.stage.isStreaming):
                return Split(shard: shard + narrowing, merge: [step.source] + rest, sorted: nil)
            case .transform(.project(let projection)):
                shard.append(step.source)
                isNarrow = isNarrow || projection.isInclusion
            case .match, .transform, .unwind, .redact: shard.append(step.source)
            case .limit:
                return Split(
                    shard: shard + [step.source] + narrowing, merge: [step.source] + rest, sorted: nil)
            case .skip(let skipped):
                var pushed: [Document] = []
                if index + 1 < steps.count, case .limit(let count) = steps[index + 1].stage {
                    let (most, overflow) = skipped.addingReportingOverflow(count)
                    if !overflow { pushed = [["$limit": .int64(Int64(most))]] }
                }
                return Split(shard: shard + pushed + narrowing, merge: [step.source] + rest, sorted: nil)
            case .sort(let order, let limit):
                var own = shard + [step.source]
                if let limit { own.append(["$limit": .int64(Int64(limit))]) }
                return Split(
                    shard: own + narrowing, merge: [step.source] + rest, sorted: (order, rest),
                    representative: steps.dropFirst(index + 1).first?.stage.representative)
            case .group(let group) where !keepsOrder || !group.accumulators.contains(where: \.dependsOnOrder):
                return Split(
                    shard: shard + [["$_internalGroupPartial": .document(group.source)]],
                    merge: [["$_internalGroupMerge": .document(group.source)]] + rest, sorted: nil,
                    keepsDocuments: false)
            case .sample:
                return Split(
                    shard: shard + [step.source] + narrowing, merge: [step.source] + rest, sorted: nil,
                    keepsDocuments: false)
            case .lookup:
                if let (own, joined) = splitCountingEqual(from: index) {
                    return Split(shard: shard + own, merge: joined, sorted: nil, keepsDocuments: false)
                }
                return Split(shard: shard + narrowing, merge: [step.source] + rest, sorted: nil)
            default: return Split(shard: shard + narrowing, merge: [step.source] + rest, sorted: nil)
            }
        }
        return Split(shard: shard, merge: [], sorted: nil)
    }
}

extension Pipeline {
    /// Of the first documents of an order there may be so many in each part.
    private static let firstDocumentsMax = 1_000

    /// The pipeline as one that runs over each part of the documents, and one that runs over what those leave, if that can be expected
    /// to be little: groups, or the first documents of an order. Nil otherwise.
    ///
    /// - Parameter partBytesMax: what a stage may hold of one part, which does not go to the disk.
    /// - Invariant: as of ``Split``; and the second one asks for all that there is before it gives anything.
    public func splitForParts(partBytesMax: Int) throws(QueryError) -> (part: Pipeline, whole: Pipeline)? {
        guard splitsForParts else { return nil }
        let split = split()
        var partContext = context
        partContext.spill = nil
        partContext.groupBytesMax = min(partBytesMax, context.groupBytesMax)
        partContext.sortBytesMax = min(partBytesMax, context.sortBytesMax)
        return (
            try Pipeline(parsing: split.shard, context: partContext, allowsInternal: true),
            try Pipeline(parsing: split.merge, context: context, allowsInternal: true)
        )
    }

    /// Whether ``splitForParts(partBytesMax:)`` gives two pipelines.
    public var splitsForParts: Bool {
        for step in steps {
            switch step.stage {
            case .match, .transform, .unwind, .redact: continue
            case .group(let group): return group.role == .whole
            case .sort(_, let limit?): return limit <= Self.firstDocumentsMax
            default: return false
            }
        }
        return false
    }
}

extension Stage {
    /// Whether documents come out in the order in which those go in that they are made of.
    fileprivate var isStreaming: Bool {
        switch self {
        case .match, .transform, .unwind, .redact, .limit, .skip, .lookup, .graphLookup: true
        default: false
        }
    }
}

extension DocumentTransform {
    /// Whether a document has the same `_id` after it.
    fileprivate var keepsID: Bool {
        let tree: ProjectionTree
        switch self {
        case .replaceRoot: return false
        case .tree(let given): tree = given
        case .project(let projection):
            guard let given = projection.tree else { return true }
            tree = given
        }
        guard let place = tree.names.firstIndex(of: "_id") else { return tree.keepsOthers }
        if case .include = tree.nodes[place] { return true }
        return false
    }
}
