import CairnBSON
import CairnProtocol

/// A tailable cursor over a capped collection: it stays open at the end, where more may come.
///
/// The router keeps the place up to which it has read, the group keeps nothing: so the cursor outlives its group's
/// leader. It ends when the document at that place is gone, with the collection, or when its limit is reached.
final class TailReading: CatalogClient {
    /// The longest time for which a group is asked to wait at once; then it is asked again.
    private static let waitNanosecondsMax: UInt64 = 5_000_000_000

    let catalog: Catalog
    private let namespace: Namespace
    private let collection: CollectionID
    private let query: FindBody
    private var position: UInt64 = 0
    private var skip: Int
    /// Documents that may still be given out; nil without a limit.
    private var remaining: Int?
    /// How long the next batch may take to have a document in it.
    var patienceNanoseconds: UInt64 = 0
    private(set) var isFinished = false

    let awaitsData: Bool

    /// - Throws: code 2 when the collection is not capped.
    init(_ find: FindCommand, of descriptor: CollectionDescriptor, _ namespace: Namespace, _ catalog: Catalog)
        throws(QueryError)
    {
        guard descriptor.cappedLimits != nil else {
            throw QueryError(
                .badValue, "error processing query: ns=\(namespace): tailable cursor requested on non capped collection"
            )
        }
        (self.catalog, self.namespace, collection) = (catalog, namespace, descriptor.id)
        (query, awaitsData) = (find.query, find.awaitsData)
        skip = query.skip
        remaining = query.limit > 0 ? query.limit : nil
    }

    func nextBatch(_ size: Int?, _ context: CommandContext) async throws(QueryError) -> [Document] {
        let end = clock.nanoseconds + patienceNanoseconds
        while true {
            let now = clock.nanoseconds
            let batch = try await read(size, patience: min(end - min(end, now), Self.waitNanosecondsMax), context)
            if !batch.isEmpty || isFinished || clock.nanoseconds >= end { return batch }
            if Task.isCancelled { throw QueryError(.interrupted, "operation was interrupted: its client is gone") }
        }
    }

    private func read(_ size: Int?, patience: UInt64, _ context: CommandContext) async throws(QueryError) -> [Document]
    {
        let batch = try await catalog.withOwners(of: namespace, context) {
            (descriptor, _) async throws(QueryError) -> [Document]? in
            guard descriptor.id == collection, let owner = descriptor.owners.first else { return nil }
            let call = GroupCall(.find, to: owner, of: descriptor, body: body(size, patience))
            return try note(await caller.ask(call, context).reply())
        }
        guard case let batch?? = batch else {
            isFinished = true
            throw QueryError(.queryPlanKilled, "collection dropped")
        }
        return batch
    }

    private func body(_ size: Int?, _ patience: UInt64) -> Document {
        var query = query
        query.sort = nil
        query.hint = nil
        query.skip = skip
        query.limit = remaining ?? 0
        query.batchSize = size
        var body = ReadBody(query.groupBody(isMerged: false, withoutProjection: false))
        body.tail = TailPlace(after: position, awaitMilliseconds: patience / 1_000_000)
        return body.document
    }

    private func note(_ reply: GroupReply) throws(QueryError) -> [Document] {
        let found = TailReply(reply.body)
        position = try found.position()
        skip -= Int(found.skipped)
        if let left = remaining { remaining = left - reply.documents.count }
        // As in MongoDB, nobody waits for the first document of an empty collection.
        isFinished = remaining == 0 || found.count == 0
        return reply.documents
    }
}
