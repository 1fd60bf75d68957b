import CairnBSON
import CairnProtocol
import CairnQuery

/// The documents of an insertion as the groups take them, and what their router has to know of them.
struct InsertBatch {
    var documents: [Document] = []
    private(set) var ids: [Value] = []
    /// The hash of each `_id`'s encoding, which tells most different ones apart.
    private(set) var hashes: [UInt64] = []
    /// The slot of each `_id`, so that placing a document costs no second encoding.
    private(set) var slots: [UInt16] = []
    private(set) var idsAreOurs = true
    /// The documents that no group is asked about.
    var refusals: [Int: QueryError] = [:]
    var statementIDs: [Int32]
    /// The part of the numbered write under which groups remember all documents; nil to go by each one's number.
    var part: Int32?

    /// A group rewrites a part's record with each request, so a long insertion has many parts. The part does not depend
    /// on placement, since a retry may find the collection placed otherwise.
    func part(of index: Int) -> Int32 { part ?? GroupRequest.part(ofInsertion: statementIDs[index]) }

    func idBytes(of index: Int) -> Int { documents[index].first?.bytes.count ?? 0 }

    mutating func reserve(_ count: Int) {
        ids.reserveCapacity(count)
        hashes.reserveCapacity(count)
        slots.reserveCapacity(count)
    }

    mutating func append(_ inserted: InsertedDocument) {
        if let refusal = inserted.refusal { refusals[ids.count] = refusal }
        ids.append(inserted.id)
        hashes.append(inserted.hash)
        slots.append(inserted.slot)
        idsAreOurs = idsAreOurs && inserted.isIDOurs
    }
}

/// Carries the documents of one insertion to their groups.
///
/// **Ordered batches over several groups.** MongoDB's promise is that the first error stops the batch: nothing behind
/// it is stored. Sending the documents one group after the other would keep the promise and cost a round of replication
/// a run, so it is kept another way. What can go wrong with a document is known before the batch is sent: its `_id`
/// exists already, or occurs twice in the batch, or has a forbidden type (in a sharded collection `_id` is the only
/// unique index), or the document is too large. So the router asks all groups at once which of the `_id`s exist, and
/// sends the documents before the first suspect to their groups in parallel, then the suspect alone, and goes on behind
/// it if it was no error after all. Collections with a validator, whose verdict is not known before, are sent run by
/// run. `_id`s that this router has just made need no asking.
///
/// What remains is a race: another client stores one of the `_id`s between request and batch. Then the error is
/// reported for that document as it should be, but documents behind it that went to other groups are stored, and `n`
/// counts them.
final class InsertWriter: CatalogClient {
    let catalog: Catalog
    private let batch: InsertBatch
    private let context: CommandContext
    private let write: WriteCommand
    private let tries: WriteTries
    private var descriptor: CollectionDescriptor!
    private var births: Births

    private(set) var stored = 0
    private(set) var errors: [(index: Int, error: Document)] = []

    init(_ batch: InsertBatch, _ write: WriteCommand, _ tries: WriteTries, _ context: CommandContext) throws(QueryError)
    {
        births = try Births(of: write, count: batch.documents.count)
        (catalog, self.batch, self.write, self.tries, self.context) = (tries.catalog, batch, write, tries, context)
    }

    func run() async throws(QueryError) {
        let ordered = write.isOrdered
        descriptor = try await catalog.collectionForWriting(tries.namespace, context)
        if batch.documents.count == 1, batch.refusals.isEmpty { return try await sendOne(ordered: ordered) }
        var refused = batch.refusals.sorted { $0.key < $1.key }[...]
        if ordered {
            try await sendInOrder(Array(0..<(refused.first?.key ?? batch.documents.count)))
            refused = refused.prefix(errors.isEmpty ? 1 : 0)
        } else {
            try await send(batch.documents.indices.filter { batch.refusals[$0] == nil }, ordered: false)
        }
        var sliceBegan = clock.nanoseconds
        for (index, error) in refused {
            try await work.yield(since: &sliceBegan)
            errors.append((index, Reply.writeError(index, error)))
        }
    }

    private func sendInOrder(_ indexes: [Int]) async throws(QueryError) {
        // What a transaction stores behind an error goes with its abort.
        if descriptor.groups.count == 1 || context.transaction != nil {
            try await send(indexes, ordered: true)
        } else if descriptor.options["validator"] != nil || descriptor.options["collation"] != nil {
            try await sendRunByRun(indexes)
        } else {
            try await sendAroundSuspects(indexes)
        }
    }

    private func owner(of index: Int) -> ChunkReference { descriptor.owner(ofSlot: batch.slots[index]) }

    /// Sends the only document of a batch, which is what most inserts are: there is nothing to be divided among groups.
    private func sendOne(ordered: Bool) async throws(QueryError) {
        try await withOwners { () async throws(QueryError) in
            guard !recall(0) else { return }
            let result = await caller.ask(call(owner(of: 0), [0], ordered: ordered), context)
            _ = try note(result.reply(), [0])
        }
    }

    /// Sends the documents before each suspect in parallel, and each suspect alone.
    private func sendAroundSuspects(_ indexes: [Int]) async throws(QueryError) {
        var pending = indexes
        var suspects = batch.idsAreOurs ? [] : try await findSuspects()
        for (index, document) in batch.documents.enumerated() where document.byteCount > Update.documentBytesMax {
            suspects.insert(index)
        }
        if context.session != nil, !suspects.isEmpty {
            // A repetition: what the first try stored is no error and need not be sent again.
            let executed = try await executedStatements().intersection(indexes)
            if !executed.isEmpty {
                stored += executed.count
                pending.removeAll(where: executed.contains)
                suspects.subtract(executed)
            }
        }
        var start = 0
        for (position, suspect) in pending.enumerated() where suspects.contains(suspect) {
            try await send(Array(pending[start..<position]), ordered: true)
            if !errors.isEmpty { return }
            try await send([suspect], ordered: true)
            if !errors.isEmpty { return }
            start = position + 1
        }
        try await send(Array(pending[start...]), ordered: true)
    }

    /// Sends each run of neighbours with one owner, and waits for it before the next.
    private func sendRunByRun(_ indexes: [Int]) async throws(QueryError) {
        var start = 0
        while start < indexes.count, errors.isEmpty {
            let chunk = owner(of: indexes[start])
            var end = start + 1
            while end < indexes.count, owner(of: indexes[end]) == chunk { end += 1 }
            try await send(Array(indexes[start..<end]), ordered: true)
            start = end
        }
    }

    /// The documents that will, as far as can be known, be refused.
    private func findSuspects() async throws(QueryError) -> Set<Int> {
        var suspects: Set<Int> = []
        // By a 64-bit hash of the id's encoding: two different ids that share one make a suspect of an innocent, which
        // costs it a round trip of its own.
        var byHash: [UInt64: Int] = [:]
        byHash.reserveCapacity(batch.ids.count)
        var asked: [Int] = []
        var sliceBegan = clock.nanoseconds
        for (index, id) in batch.ids.enumerated() {
            if index & 1023 == 1023 { try await work.yield(since: &sliceBegan) }
            switch id {
            case .array, .regex, .undefined:
                suspects.insert(index)
                continue
            default: break
            }
            // To ask for a long `_id` costs more than to send its document alone.
            if byHash[batch.hashes[index]] != nil || batch.idBytes(of: index) > Self.askedBytes {
                suspects.insert(index)
                continue
            }
            byHash[batch.hashes[index]] = index
            asked.append(index)
        }
        try await withOwners { () async throws(QueryError) in
            asked = try await caller.sendInParts(
                partition(asked), context, nextPart: nextIDs, call: search,
                note: { (reply, _) async throws(QueryError) in
                    if !reply.documents.isEmpty { try await work.yield(since: &sliceBegan) }
                    for id in reply.documents.compactMap({ $0["_id"] }) {
                        if let index = byHash[XXH64.hash(StoredValue.encode(id))] { suspects.insert(index) }
                    }
                    return true
                })
            if !asked.isEmpty { throw .stale }
        }
        return suspects
    }

    /// Bytes of `_id`s with which a request is full. They are copied on the loop, and all have to fit into an answer.
    private static let askedBytes = 64 << 10

    private func nextIDs(of queue: inout ArraySlice<Int>) -> ArraySlice<Int> {
        queue.takeRequest(countMax: options.requestDocumentsMax, bytesMax: Self.askedBytes, byteCount: batch.idBytes)
    }

    /// Asks which of the documents' `_id`s exist.
    private func search(_ chunk: ChunkReference, for indexes: ArraySlice<Int>) -> GroupCall {
        let filter: Document = ["_id": ["$in": .array(BSONArray(indexes.map { batch.ids[$0] }))]]
        var body = FindBody(filter: filter, projection: ["_id": 1])
        (body.batchSize, body.isSingleBatch) = (indexes.count, true)
        return GroupCall(.find, to: chunk, of: descriptor, body: body.document)
    }

    /// The documents that each chunk owns, in their order.
    private func partition(_ indexes: [Int]) async throws(QueryError) -> [ChunkReference: [Int]] {
        if let sole = descriptor.soleOwner { return indexes.isEmpty ? [:] : [sole: indexes] }
        var byChunk: [ChunkReference: [Int]] = [:]
        var sliceBegan = clock.nanoseconds
        for (count, index) in indexes.enumerated() {
            if count & 1023 == 1023 { try await work.yield(since: &sliceBegan) }
            byChunk[owner(of: index), default: []].append(index)
        }
        return byChunk
    }

    /// Which documents of the batch a former try of the same command stored.
    private func executedStatements() async throws(QueryError) -> Set<Int> {
        var indexes: Set<Int> = []
        var rest = batch.statementIDs.indices
        while let part = rest.first.map(batch.part(of:)) {
            let members = rest.prefix { batch.part(of: $0) == part }
            rest = rest[members.endIndex...]
            let executed = try await caller.executed(
                tries.stamp, statementIDs: members.map { batch.statementIDs[$0] }, part: part, of: descriptor, context)
            indexes.formUnion(members.filter { executed[batch.statementIDs[$0]] != nil })
        }
        return indexes
    }

    /// Does a round with the collection as ``descriptor`` has it, and again with a newer one while it is stale.
    private func withOwners(_ round: () async throws(QueryError) -> Void) async throws(QueryError) {
        try await catalog.withOwners(of: tries.namespace, known: descriptor, creates: true, context) {
            (present, _) async throws(QueryError) in
            descriptor = present
            try await tries.meet(present, context) {
                WriteTries.parts(of: batch.statementIDs.enumerated().map { (part: batch.part(of: $0), id: $1) })
            }
            try await round()
        }
    }

    /// Counts a document if it was stored in a collection that had the name before.
    private func recall(_ index: Int) -> Bool {
        guard tries.take(batch.statementIDs[index]) != nil else { return false }
        stored += 1
        return true
    }

    /// Sends documents to their groups, all groups at once, and notes what came of each.
    private func send(_ indexes: [Int], ordered: Bool) async throws(QueryError) {
        var pending = indexes
        var wasWhole = descriptor.soleOwner != nil
        try await withOwners { () async throws(QueryError) in
            if !tries.isEmpty { pending = pending.filter { !recall($0) } }
            // One group keeps the order by itself, several do not.
            if ordered, wasWhole, descriptor.soleOwner == nil { return try await sendInOrder(pending) }
            wasWhole = descriptor.soleOwner != nil
            var sliceBegan = clock.nanoseconds
            pending = try await caller.sendInParts(
                partition(pending), context, nextPart: nextPart, call: { call($0, $1, ordered: ordered) },
                note: { (reply, part) async throws(QueryError) in
                    if !errors.isEmpty { try await work.yield(since: &sliceBegan) }
                    return try !note(reply, part) || !ordered
                }
            ).sorted()
            if !pending.isEmpty, !ordered || errors.isEmpty { throw .stale }
        }
        // Several groups may each have met an error of their own; an ordered batch reports the first.
        if ordered, let first = errors.min(by: { $0.index < $1.index }) { errors = [first] }
    }

    private func nextPart(of queue: inout ArraySlice<Int>) -> ArraySlice<Int> {
        let part = queue.first.map(batch.part(of:))
        return queue.takeRequest(countMax: options.requestDocumentsMax, bytesMax: options.requestBytesMax) {
            batch.part(of: $0) == part ? batch.documents[$0].byteCount : nil
        }
    }

    private func call(_ chunk: ChunkReference, _ indexes: ArraySlice<Int>, ordered: Bool) -> GroupCall {
        let part = batch.part(of: indexes[indexes.startIndex])
        return GroupCall(
            .insert, to: chunk, of: descriptor,
            body: write.body(isOrdered: ordered, part: part, births: births.of(indexes, in: descriptor, by: caller)),
            documents: indexes.map { batch.documents[$0] }
        ).numbered(tries.stamp, indexes.map { batch.statementIDs[$0] })
    }

    /// - Returns: whether a document was refused.
    private func note(_ reply: GroupReply, _ indexes: ArraySlice<Int>) throws(QueryError) -> Bool {
        let written = WriteReply(reply.body)
        stored += Int(try written.matched())
        let refused = written.errors
        for (position, error) in refused {
            guard position < indexes.count else { continue }
            let index = indexes[indexes.startIndex + position]
            errors.append((index, Reply.writeError(error, at: index)))
        }
        return !refused.isEmpty
    }
}
