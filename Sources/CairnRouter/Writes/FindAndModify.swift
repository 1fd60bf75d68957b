import CairnBSON
import CairnProtocol

/// `findAndModify`: by the one chunk that can have the document, or as a ``SingleChange``.
extension Writes {
    func findAndModify(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try command.namespace()
        try namespace.checkWritable()
        let variables = try await lets.evaluate(command)
        var command = command
        if let variables { command.body.set("let", .document(variables)) }
        let filter = try command.body.nested("query") ?? Document()
        let isSearch = ShardKey.literalID(in: filter) == nil
        let context = isSearch ? command.context.withoutDefaultDeadline : command.context
        let sort = try command.body.nested("sort")
        let given = try command.body.givenCollation()
        let isUpsert = command.body.flag("upsert") ?? false
        let removes = command.body.flag("remove") ?? false
        let update = command.body["update"]
        if removes == (update != nil) {
            throw QueryError(
                .failedToParse,
                removes
                    ? "Cannot specify both an update and remove=true"
                    : "Either an update or remove=true must be specified")
        }
        if removes, isUpsert {
            throw QueryError(.failedToParse, "Cannot specify both upsert=true and remove=true")
        }
        if removes, command.body.flag("new") == true {
            throw QueryError(
                .failedToParse,
                "Cannot specify both new=true and remove=true; 'remove' always returns the deleted document")
        }
        let statementID = try command.body.integer("stmtId").flatMap(Int32.init(exactly:)) ?? 0
        let tries = WriteTries(catalog, namespace, session: command.session)
        defer { tries.end() }

        let change = SingleChange(
            filter: filter, sort: sort, hint: command.body["hint"], collation: given, variables: variables,
            upsert: isUpsert ? update : nil, stamp: tries.stamp, statementID: statementID)
        let asked = command.body
        var answer = FindAndModifyReply(matched: 0, isRemove: removes)
        func recall(_ present: CollectionDescriptor?) async throws(QueryError) -> Bool {
            try await tries.meet(present, context) { [(0, [statementID])] }
            guard let result = tries.take(statementID) else { return false }
            answer = FindAndModifyReply(
                matched: result.matched, isRemove: removes, upserted: result.upserted, image: tries.image)
            return true
        }
        let done: Void? = try await catalog.withOwners(of: namespace, creates: isUpsert, context) {
            (descriptor, isRepeated) async throws(QueryError) in
            if try await recall(descriptor) { return }
            func ask(_ chunk: ChunkReference, _ body: Document, _ attempt: UInt64?) async throws(QueryError) {
                var call = GroupCall(.findAndModify, to: chunk, of: descriptor, body: body)
                call.endsWithCommand = isSearch
                let result = await caller.ask(call.numbered(tries.stamp, [statementID], attempt: attempt), context)
                answer = FindAndModifyReply(try result.reply().body)
            }
            if let chunk = try await work.owner(for: filter, given, in: descriptor, context) {
                return try await ask(chunk, asked, nil)
            }
            try await search.change(change, in: descriptor, isRepeated: isRepeated, context) {
                (step, chunk, attempt) async throws(QueryError) in
                var body = asked
                switch step {
                case .recall: break
                case .upsert(let filter): body.set("query", .document(filter))
                case .change(let filter, let record):
                    body.set("query", .document(filter))
                    if isUpsert { body.set("upsert", false) }
                    if let record { body.set(FindBody.recordField, record) }
                }
                try await ask(chunk, body, attempt)
                return answer.didMatch
            }
        }
        if done == nil { _ = try await recall(nil) }
        return answer.document.appending("ok", 1.0)
    }
}
