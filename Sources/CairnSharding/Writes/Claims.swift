import CairnBSON
import CairnQuery

/// A try of a numbered write whose group is chosen by a search; see `Evaluator+Claims`.
struct Claim {
    /// The try's number.
    let attempt: UInt64
    /// What asks each group whether the try has the write there still, in the same term. They go out beside the search:
    /// from the moment at which they leave until each is answered, no other try has the write in any group.
    var confirmations: [Question] = []
}

extension Router {
    /// What the groups of a collection remember of a numbered write: each executed statement's result.
    func executed(
        _ stamp: SessionStamp, statementIDs: [Int32], part: Int32, of descriptor: CollectionDescriptor,
        _ context: CommandContext
    ) async throws(QueryError) -> [Int32: ExecutedStatement] {
        let questions = executedQuestions(stamp, statementIDs, nil, descriptor, part: part)
        let statements = try await caller.ask(questions, context).replies().flatMap {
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
        var claim = Claim(attempt: caller.nextAttempt())
        let questions = executedQuestions(stamp, [statementID], claim.attempt, descriptor, part: part)
        let replies = try await caller.ask(questions, context).replies().map { ExecutedReply($0.body) }
        for (chunk, reply) in zip(descriptor.owners, replies) {
            if let result = reply.statements.first(where: { $0.id == statementID }) { return (claim, (chunk, result)) }
        }
        if let higher = replies.compactMap(\.higherClaim).max() {
            caller.outbid(higher)
            throw .stale
        }
        for (question, reply) in zip(questions, replies) {
            var confirmation = question
            confirmation.request.body = ExecutedBody(part: part, claimedIn: reply.term).document
            // As the search beside it does.
            confirmation.endsWithCommand = true
            claim.confirmations.append(confirmation)
        }
        return (claim, nil)
    }

    /// - Returns: a question for each of the collection's owners, in their order.
    private func executedQuestions(
        _ stamp: SessionStamp, _ statementIDs: [Int32], _ attempt: UInt64?, _ descriptor: CollectionDescriptor,
        part: Int32
    ) -> [Question] {
        descriptor.owners.map { chunk in
            let request = GroupRequest(.checkExecuted, collection: chunk.id, body: ExecutedBody(part: part).document)
            return Question(chunk.group, request).numbered(stamp, statementIDs, attempt: attempt)
        }
    }
}
