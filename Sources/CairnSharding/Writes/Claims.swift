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
        _ stamp: SessionStamp, statementIDs: [Int32], part: Int32 = 0, of descriptor: CollectionDescriptor,
        _ context: CommandContext
    ) async throws(QueryError) -> [Int32: Document] {
        do throws(CommandFailure) {
            let questions = executedQuestions(stamp, statementIDs, nil, descriptor, part: part)
            return try Self.executed(in: try await caller.ask(questions, context).replies())
        } catch {
            throw error.queryError
        }
    }

    /// Claims a statement in all groups of its collection, unless one of them has carried it out: then that one's
    /// result comes back, and none other will.
    ///
    /// - Throws: `stale` when another try has claimed the write: begin again, with the next number.
    func claim(
        _ stamp: SessionStamp, statementID: Int32, part: Int32 = 0, of descriptor: CollectionDescriptor,
        _ context: CommandContext
    ) async throws(CommandFailure) -> (claim: Claim, executed: (group: GroupID, result: Document)?) {
        var claim = Claim(attempt: caller.nextAttempt())
        let questions = executedQuestions(stamp, [statementID], claim.attempt, descriptor, part: part)
        let replies = try await caller.ask(questions, context).replies()
        for (group, reply) in zip(descriptor.groups, replies) {
            if let result = try Self.executed(in: [reply])[statementID] { return (claim, (group, result)) }
        }
        try checkClaims(in: replies)
        for (question, reply) in zip(questions, replies) {
            // Nodes of an older version name no term, and cannot be asked for one.
            guard let term = reply.body["term"] else { continue }
            var confirmation = question
            confirmation.request.body.set("term", term)
            // As the search beside it does.
            confirmation.endsWithCommand = true
            claim.confirmations.append(confirmation)
        }
        return (claim, nil)
    }

    private static func executed(in replies: [GroupReply]) throws(CommandFailure) -> [Int32: Document] {
        var executed: [Int32: Document] = [:]
        for reply in replies {
            for (id, result) in try reply.body.executedStatements() { executed[id] = result }
        }
        return executed
    }

    /// - Throws: `stale` when a group knows a claim with a higher number.
    private func checkClaims(in replies: [GroupReply]) throws(CommandFailure) {
        guard let higher = replies.compactMap({ $0.body["claimed"]?.int64Exactly.map(UInt64.init(bitPattern:)) }).max()
        else { return }
        caller.outbid(higher)
        throw .stale
    }

    /// - Returns: a question for each of the collection's groups, in their order.
    private func executedQuestions(
        _ stamp: SessionStamp, _ statementIDs: [Int32], _ attempt: UInt64?, _ descriptor: CollectionDescriptor,
        part: Int32
    ) -> [Question] {
        let body: Document = part == 0 ? Document() : ["part": .int32(part)]
        return descriptor.groups.map { group in
            Question(
                group,
                GroupRequest(
                    .checkExecuted, collection: descriptor.id, session: stamp, statementIDs: statementIDs,
                    attempt: attempt, body: body))
        }
    }
}
