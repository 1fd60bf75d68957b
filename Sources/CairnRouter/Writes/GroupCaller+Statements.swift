import CairnBSON
import CairnProtocol

/// A try of a numbered write whose group is chosen by a search; see `WriteClaims`.
struct Claim {
    /// The try's number.
    let attempt: UInt64
    /// What asks each group whether the try has the write there still, in the same term. They go out beside the search:
    /// from the moment at which they leave until each is answered, no other try has the write in any group.
    var confirmations: [GroupCall] = []
}

extension GroupCaller {
    /// Sends statements to their chunks, all chunks at once. More than a request may carry goes in several rounds.
    ///
    /// - Parameters:
    ///   - nextPart: takes as many off a chunk's statements as one request may carry.
    ///   - note: takes in a reply, and says whether the chunk is to get the rest of its statements.
    /// - Returns: the statements that were not carried out because the router's map is stale.
    func sendInParts<Statement>(
        _ byChunk: [ChunkReference: [Statement]], _ context: CommandContext,
        nextPart: (inout ArraySlice<Statement>) -> ArraySlice<Statement>,
        call: (ChunkReference, ArraySlice<Statement>) -> GroupCall,
        note: (GroupReply, ArraySlice<Statement>) async throws(QueryError) -> Bool
    ) async throws(QueryError) -> [Statement] {
        var queues = byChunk.sorted { $0.key < $1.key }.map { (chunk: $0.key, rest: $0.value[...]) }
        var refused: [Statement] = []
        while !queues.isEmpty {
            let parts = queues.indices.map { nextPart(&queues[$0].rest) }
            let results = await ask(zip(queues, parts).map { call($0.chunk, $1) }, context)
            var failure: QueryError?
            for (place, result) in results.enumerated() {
                do throws(QueryError) {
                    if try await !note(result.reply(), parts[place]) { queues[place].rest = [] }
                } catch  where error.isStale {
                    refused += parts[place] + queues[place].rest
                    queues[place].rest = []
                } catch {
                    // What the other chunks have done is still to be noted.
                    failure = failure ?? error
                }
            }
            if let failure { throw failure }
            queues.removeAll { $0.rest.isEmpty }
        }
        return refused
    }

    /// What the groups of a collection remember of a numbered write: each executed statement's result.
    func executed(
        _ stamp: SessionStamp, statementIDs: [Int32], part: Int32, of descriptor: CollectionDescriptor,
        _ context: CommandContext
    ) async throws(QueryError) -> [Int32: ExecutedStatement] {
        let calls = executedCalls(stamp, statementIDs, nil, descriptor, part: part)
        let statements = try await ask(calls, context).replies().flatMap {
            ExecutedReply($0.body).statements
        }
        return Dictionary(statements.map { ($0.id, $0) }) { $1 }
    }

    /// Claims a statement in all chunks of its collection, unless one of them has carried it out: then that one's
    /// result comes back, and none other will.
    ///
    /// - Throws: ``QueryError/stale`` when another try has claimed the write: begin again, with the next number.
    func claim(
        _ stamp: SessionStamp, statementID: Int32, part: Int32, of descriptor: CollectionDescriptor,
        _ context: CommandContext
    ) async throws(QueryError) -> (claim: Claim, executed: (chunk: ChunkReference, result: ExecutedStatement)?) {
        var claim = Claim(attempt: nextAttempt())
        let calls = executedCalls(stamp, [statementID], claim.attempt, descriptor, part: part)
        let replies = try await ask(calls, context).replies().map { ExecutedReply($0.body) }
        for (chunk, reply) in zip(descriptor.owners, replies) {
            if let result = reply.statements.first(where: { $0.id == statementID }) { return (claim, (chunk, result)) }
        }
        if let higher = replies.compactMap(\.higherClaim).max() {
            outbid(higher)
            throw .stale
        }
        for (call, reply) in zip(calls, replies) {
            var confirmation = call
            confirmation.request.body = ExecutedBody(part: part, claimedIn: reply.term).document
            // As the search beside it does.
            confirmation.endsWithCommand = true
            claim.confirmations.append(confirmation)
        }
        return (claim, nil)
    }

    /// - Returns: a request for each of the collection's owners, in their order.
    private func executedCalls(
        _ stamp: SessionStamp, _ statementIDs: [Int32], _ attempt: UInt64?, _ descriptor: CollectionDescriptor,
        part: Int32
    ) -> [GroupCall] {
        descriptor.owners.map { chunk in
            let request = GroupRequest(.checkExecuted, collection: chunk.id, body: ExecutedBody(part: part).document)
            return GroupCall(chunk.group, request).numbered(stamp, statementIDs, attempt: attempt)
        }
    }
}

extension ArraySlice {
    /// Takes off the first element, and those behind it that fit into one request with it.
    ///
    /// - Parameter byteCount: nil for an element that cannot go with the first.
    mutating func takeRequest(countMax: Int = .max, bytesMax: Int, byteCount: (Element) -> Int?) -> ArraySlice {
        var bytes = 0
        let fitting = prefix(countMax).prefix { element in
            guard let count = byteCount(element) else { return false }
            bytes += count
            return bytes <= bytesMax
        }
        let taken = prefix(Swift.max(1, fitting.count))
        self = self[taken.endIndex...]
        return taken
    }
}
