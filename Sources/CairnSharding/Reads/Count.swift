import CairnBSON
import CairnQuery

extension Router {
    /// `count`: the sum over the groups; skip and limit are applied to the sum.
    func count(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try namespace(of: command)
        if let made = try await madeDocuments(of: namespace, command.context) {
            return try await count(command, in: made)
        }
        if let view = try await view(namespace, command.context) {
            return try await count(command, over: view)
        }
        let filter = try command.body.nested("query") ?? Document()
        let skip = try command.body.count("skip") ?? 0
        let limit = try command.body.integer("limit") ?? 0
        let wanted = limit == .min ? .max : abs(limit)
        let (needed, overflow) = skip.addingReportingOverflow(wanted)
        var body = FindBody(filter: filter)
        body.hint = command.body["hint"]
        body.collation = try command.body.givenCollation()
        // No group needs to count further than the whole answer goes.
        if wanted > 0, !overflow { body.limit = Int(needed) }
        var total: Int64 = 0
        for reply in try await askOwners(namespace, .count, body, command.context).replies {
            total += try CountReply(reply.body).count()
        }
        var count = max(0, total - skip)
        if wanted > 0 { count = min(count, wanted) }
        return ["n": Router.number(count), "ok": 1.0]
    }

    /// Asks all chunks that may hold documents which match a query, at one moment. No replies when the collection does
    /// not exist.
    ///
    /// - Returns: the replies, and how strings were compared.
    func askOwners(
        _ namespace: Namespace, _ operation: GroupOperation, _ query: FindBody, _ context: CommandContext
    ) async throws(QueryError) -> (replies: [GroupReply], collation: Collation?) {
        let answered = try await withOwners(of: namespace, context) { (descriptor, _) async throws(QueryError) in
            let collation = try descriptor.collation(asGiven: query.collation)
            let targets = try await targets(for: query.filter, in: descriptor, collation, context)
            var questions = await questions(operation, query, to: targets, of: descriptor)
            // A count without a filter is the drivers' `estimatedDocumentCount`, which the groups' totals answer.
            let isEstimate = operation == .count && query.filter.isEmpty && query.hint == nil
            if questions.count > 1, context.transaction == nil, !isEstimate {
                let versions = try await oneMoment(of: targets.groups, for: descriptor.id, context)
                for place in questions.indices { questions[place].request.readVersion = versions[place] }
            }
            return (try await caller.ask(questions, context).replies(), collation)
        }
        if let answered { return answered }
        _ = try await matching(query.filter, among: [], context)
        if let given = query.collation { _ = try Collation.parse(given) }
        return ([], nil)
    }

    /// Asks every chunk of a collection the same; nil when the collection does not exist.
    ///
    /// - Returns: the descriptor that all went by, and the replies in the order of its owners.
    func askAllOwners(
        _ namespace: Namespace, _ operation: GroupOperation, _ context: CommandContext
    ) async throws(QueryError) -> (descriptor: CollectionDescriptor, replies: [GroupReply])? {
        try await withOwners(of: namespace, context) { (descriptor, _) async throws(QueryError) in
            let questions = descriptor.owners.map { Question(operation, to: $0, of: descriptor) }
            return (descriptor, try await caller.ask(questions, context).replies())
        }
    }
}
