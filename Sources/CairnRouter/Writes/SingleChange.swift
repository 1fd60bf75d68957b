import CairnBSON
import CairnProtocol
import CairnQuery

/// A write to one document that its filter does not name by `_id`, in a collection of several chunks.
///
/// Every chunk is asked for a candidate, and the first is changed where it lives, by its `_id` and the filter together.
/// When another client got there first, the search begins again.
///
/// A group carries a numbered statement out once, but a second try could find another document in another group. So a
/// try that may be a second one claims the statement in all chunks first (``Claim``).
struct SingleChange {
    /// What one chunk is to do. `update`, `delete` and `findAndModify` each say it in their own words.
    enum Step {
        /// An earlier try was carried out there. The chunk would answer as it did then, and do nothing again.
        case recall(ExecutedStatement)
        /// Change the document that matches; with `record`, only the one that has exactly this `_id`.
        case change(filter: Document, record: Value?)
        /// Nothing matched: make the document whose `_id` the filter names.
        case upsert(filter: Document)
    }

    let filter: Document
    let sort: Document?
    let hint: Value?
    /// The statement's own collation, without the collection's default.
    let collation: Document?
    let variables: Document?
    /// What an upsert's document is made of; nil when it is no upsert.
    let upsert: Value?
    let stamp: SessionStamp
    let statementID: Int32
    var part: Int32 = 0

    /// How often a search begins again because another client changed what it found.
    static let racesMax = 100
}

/// Finds the group for a write whose filter does not name one.
struct DocumentSearch: CatalogClient {
    let catalog: Catalog
    let ids: ObjectIDs

    /// The `_id` that the document of an upsert will have, and a filter by which its group gives it that one.
    func upsert(
        filter: Document, update: Value?, variables: Document?, _ context: CommandContext
    ) async throws(QueryError) -> (id: Value, filter: Document) {
        let newID = Value.objectID(ids.next())
        let byteCount = filter.byteCount + ((update?.asDocument ?? update?.asArray?.document)?.byteCount ?? 0)
        let id = try await work.offloadIfLong(reading: byteCount, context) { () throws(QueryError) in
            let environment = QueryContext(variables: variables?.map { ($0.name.string, $0.value) } ?? [])
            let parsed = try Filter(query: filter, context: environment)
            return try UpsertedID(filter: parsed, update: update, newID: newID, context: environment)
        }
        return (id.value, id.isInFilter ? filter : filter.and(id: id.value))
    }

    /// Finds one document and has it changed, with the owners that `descriptor` names.
    ///
    /// - Parameters:
    ///   - isRepeated: whether an earlier round ended with a stale map. A group may have carried the write out before
    ///     it refused the repetition of a request whose answer was lost.
    ///   - carryOut: has a chunk do a step under the try's number, and says whether that was the end of the write.
    func change(
        _ change: SingleChange, in descriptor: CollectionDescriptor, isRepeated: Bool, _ context: CommandContext,
        carryOut: (SingleChange.Step, ChunkReference, _ attempt: UInt64?) async throws(QueryError) -> Bool
    ) async throws(QueryError) {
        var claim: Claim?
        // A second try in a transaction finds the same document, or the first try's group has aborted it.
        if context.transaction == nil, context.session != nil || isRepeated || descriptor.hasFormerWrites(by: clock) {
            let (new, executed) = try await caller.claim(
                change.stamp, statementID: change.statementID, part: change.part, of: descriptor, context)
            if let executed, try await carryOut(.recall(executed.result), executed.chunk, new.attempt) { return }
            claim = new
        }
        let collation = try descriptor.collation(asGiven: change.collation)
        var races = 0
        while let (chunk, id) = try await firstMatch(
            change, collation, in: descriptor, confirming: claim?.confirmations ?? [], context)
        {
            // Under a collation a filter for the `_id` could mean others that are equal to it.
            let step: SingleChange.Step =
                collation == nil
                ? .change(filter: change.filter.and(id: id), record: nil) : .change(filter: change.filter, record: id)
            if try await carryOut(step, chunk, claim?.attempt) { return }
            races += 1
            guard races < SingleChange.racesMax, clock.nanoseconds < context.deadline else {
                throw QueryError(.writeConflict, "other writes were faster \(races) times")
            }
        }
        guard let update = change.upsert else { return }
        let (id, filter) = try await upsert(filter: change.filter, update: update, variables: change.variables, context)
        _ = try await carryOut(.upsert(filter: filter), ShardKey.owner(of: id, in: descriptor), claim?.attempt)
    }

    /// The first document that matches: in the order of the sort, else in that in which each chunk finds them.
    private func firstMatch(
        _ change: SingleChange, _ collation: Collation?, in descriptor: CollectionDescriptor,
        confirming confirmations: [GroupCall], _ context: CommandContext
    ) async throws(QueryError) -> (chunk: ChunkReference, id: Value)? {
        let targets = try await work.targets(for: change.filter, in: descriptor, collation, context)
        var body = FindBody(filter: change.filter, first: 1)
        (body.sort, body.hint) = (change.sort?.unlessEmpty, change.hint)
        let sort = try await body.order(collation, by: work, context).sort
        let order = try descriptor.mergeOrder(sortedBy: sort)
        if sort == nil { body.projection = ["_id": 1] }
        (body.isRanked, body.keepsMeasure) = (order.ranksTies, order.needsMeasure)
        (body.collation, body.variables) = (change.collation, change.variables)
        let calls = await work.calls(.find, body, to: targets, of: descriptor)
        let replies = try await caller.ask(calls + confirmations, context).replies()
        let firsts = zip(targets.chunks, replies).compactMap { chunk, reply in
            reply.documents.first.map { (chunk: chunk, document: $0) }
        }
        let best = try await work.offloadIfLong(context) { () throws(QueryError) in
            let keys = try firsts.map { (first) throws(QueryError) in try order.totalKey(of: first.document) }
            return keys.indices.min { keys[$0].lexicographicallyPrecedes(keys[$1]) }.map { firsts[$0] }
        }
        return best.flatMap { best in best.document["_id"].map { (best.chunk, $0) } }
    }
}
