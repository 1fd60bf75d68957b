import CairnBSON
import CairnQuery

/// Commands that one group carries out, on a collection that the router knows, which is what most commands are: an
/// insert of one document, a find or an update of one that its `_id` names, any find and most pipelines where one group
/// has the whole collection, and one page in an order where several have it. They need no task, and wait in no frame of
/// a function, only in the request that is under way. Of a transaction's statements, those about one document go this
/// way, with the transaction in their context.
extension Router {
    /// What became of a command that ``begin(_:completion:)`` took on.
    public enum SingleOutcome: Sendable {
        /// The whole reply for the client.
        case reply(Document)
        /// The catalog has changed, or there is more to it: carry this command out with ``Router/run(_:)``.
        case startOver(ClientCommand)
    }

    /// Gives up a command that was begun. To be used on the router's loop.
    final class Cancellation {
        fileprivate var action: (() -> Void)?

        /// A read ends with error 11601, and so does what its group does for it, unless it has ended already. A write
        /// goes on: what becomes of it is not for the router to say.
        func cancel() { action?() }
    }

    /// Carries a command of the simple kind out; nil for others.
    func runSingle(_ command: ClientCommand) async -> SingleOutcome? {
        let awaited = Awaited<SingleOutcome>()
        let cancellation = Cancellation()
        guard begin(command, cancellation: cancellation, completion: { awaited.set($0) }) else { return nil }
        let isRead = command.declaration?.specification.effect == .reads
        if let outcome = await awaited.result(isInterruptible: isRead) { return outcome }
        cancellation.cancel()
        return .reply(Router.errorReply(Router.interrupted))
    }

    /// Begins a command that is of the simple kind, without a task. Everything else, also what is wrong with a command,
    /// is left to ``run(_:)``.
    ///
    /// - Parameter completion: called once if this returns true, on the router's loop, perhaps before this returns.
    /// - Returns: false, with nothing begun, when the command is not of the simple kind.
    public func begin(_ command: ClientCommand, completion: @escaping (SingleOutcome) -> Void) -> Bool {
        begin(command, cancellation: nil, completion: completion)
    }

    /// As ``begin(_:completion:)``.
    ///
    /// - Parameter cancellation: by which the command can be given up, once begun.
    private func begin(
        _ command: ClientCommand, cancellation: Cancellation?, completion: @escaping (SingleOutcome) -> Void
    ) -> Bool {
        guard !command.namesUserRoles, !command.namesClusterTime else { return false }
        return switch command.declaration?.shortWay {
        case .insert: beginInsert(command, completion)
        case .find: beginFind(command, cancellation, completion)
        case .update: beginUpdate(command, completion)
        case .aggregate: beginAggregate(command, cancellation, completion)
        case nil: false
        }
    }

    private func beginInsert(_ command: ClientCommand, _ completion: @escaping (SingleOutcome) -> Void) -> Bool {
        // The long way has another thread for a large one, and more time if that is in the body.
        let isInBody = command.sequences.isEmpty && command.body.byteCount < GroupRequest.largeDocumentBytes
        let inSequence = command.onlyStatement(in: "documents")
        guard isInBody || inSequence != nil, let arguments = SingleArguments(command),
            isInBody || arguments.statement == nil, let given = inSequence ?? arguments.statement,
            let (_, descriptor) = collection(arguments.collection, ofSimple: command),
            given.byteCount <= InsertedDocument.bytesAtOnce, command.unreadable.isEmpty,
            !isInBody || given.contains("_id"),
            let (document, id, _) = try? given.checkedForInsertion(at: insertionTime(of: 0))
                .withID(makeObjectID(for: 0, of: command.session))
        else { return false }
        // The same `_id` under the same number, should it have to be sent again: an earlier try may have been carried
        // out.
        var again = command
        if !isInBody { again.sequences[0].documents[0] = document }
        startWrite(again, .insert, document, on: id, of: descriptor, completion)
        return true
    }

    private func beginUpdate(_ command: ClientCommand, _ completion: @escaping (SingleOutcome) -> Void) -> Bool {
        guard let arguments = SingleArguments(command),
            let statement = arguments.statement ?? command.onlyStatement(in: "updates"),
            let filter = SingleArguments.filter(ofUpdate: statement),
            let (_, descriptor) = collection(arguments.collection, ofSimple: command),
            let id = Targeting.plainID(in: filter, of: descriptor)
        else { return false }
        startWrite(command, .update, statement, on: id, of: descriptor, completion)
        return true
    }

    private func beginFind(
        _ command: ClientCommand, _ cancellation: Cancellation?, _ completion: @escaping (SingleOutcome) -> Void
    ) -> Bool {
        guard command.sequences.isEmpty, let arguments = SingleArguments(command),
            let (namespace, descriptor) = collection(arguments.collection, ofSimple: command)
        else { return false }
        guard let question = question(ofFind: command, arguments, in: descriptor) else {
            guard command.context.transaction == nil else { return false }
            return beginJointFind(command, arguments, namespace, descriptor, cancellation, completion)
        }
        startRead(command, question, namespace, cancellation, completion)
        return true
    }

    /// Asks one group, whose answer is the command's first batch.
    func startRead(
        _ command: ClientCommand, _ question: Question, _ namespace: Namespace, _ cancellation: Cancellation?,
        _ completion: @escaping (SingleOutcome) -> Void
    ) {
        let context = CommandContext(deadline: command.deadline ?? .max)
        let giveUp = caller.startNoting(question, context, in: command.context.transaction) { [self] result, node in
            cancellation?.action = nil
            do throws(QueryError) {
                giveFirstBatch(
                    try result.reply(), to: command, question.request, of: question.group, at: node, namespace,
                    completion)
            } catch {
                completion(Self.outcome(of: command, failingWith: error, context))
            }
        }
        // It may have been answered already.
        if let giveUp { cancellation?.action = giveUp }
    }

    /// Errors become the replies that they become on the long way, which also decides about a stale map.
    private static func outcome(
        of command: ClientCommand, failingWith error: QueryError, _ context: CommandContext
    ) -> SingleOutcome {
        guard error.isStale else { return .reply(reply(to: command, failingWith: error)) }
        var again = command
        again.deadline = context.deadline
        return .startOver(again)
    }

    /// A page of documents in an order, which one node gives for all groups: the first way of a ``ReadRoute``.
    private func beginJointFind(
        _ command: ClientCommand, _ arguments: SingleArguments, _ namespace: Namespace,
        _ descriptor: CollectionDescriptor, _ cancellation: Cancellation?,
        _ completion: @escaping (SingleOutcome) -> Void
    ) -> Bool {
        guard arguments.hasOrder, arguments.filter?["_id"] == nil,
            let query = try? FindArguments(command.body), query.sort.map({ $0["$natural"] == nil }) == true,
            // No more than the first batch, so that no cursor is left.
            query.limit > 0, query.limit <= query.batchSize ?? Self.pageMax
        else { return false }
        guard
            let request = jointRequest(
                .find, query.wholeBody, copying: query.byteCount, on: descriptor.groups, of: descriptor),
            let node = ReadRoute.jointNode(
                for: request, in: readSurroundings, now: clock.nanoseconds, &readMemory, random: random)
        else { return false }
        let context = CommandContext(deadline: command.deadline ?? .max)
        let giveUp = caller.startNoting(jointQuestion(request, at: node), jointStep(of: context)) { [self] result, _ in
            cancellation?.action = nil
            do throws(QueryError) {
                let (documents, outcome) = try result.jointOutcome()
                ReadRoute.note(outcome, ofJoint: request, now: clock.nanoseconds, &readMemory)
                guard outcome == .answered else { throw .stale }
                completion(
                    .reply(Router.cursorReply(id: 0, namespace: namespace.description, batch: documents, isFirst: true))
                )
            } catch {
                completion(Self.outcome(of: command, failingWith: error, context))
            }
        }
        if let giveUp { cancellation?.action = giveUp }
        return true
    }

    /// Documents of a first batch when the client does not say how many.
    private static let pageMax: Int64 = 101

    /// What the one chunk is asked that has all of the documents; nil when there are several, or a closer look is
    /// needed.
    private func question(
        ofFind command: ClientCommand, _ arguments: SingleArguments, in descriptor: CollectionDescriptor
    ) -> Question? {
        let filter = arguments.filter ?? Document()
        if !arguments.hasOrder, let id = Targeting.plainID(in: filter, of: descriptor) {
            let body = FindBody(filter: filter, projection: arguments.projection).document
            return Question(.find, to: Targeting.owner(of: id, in: descriptor), of: descriptor, body: body)
        }
        // A cursor of a transaction has to end with it, which the long way sees to.
        guard command.context.transaction == nil, let owner = descriptor.soleOwner,
            command.body.byteCount <= options.argumentBytesAtOnce, let query = try? FindArguments(command.body)
        else { return nil }
        return Question(
            .find, to: owner, of: descriptor, body: query.groupBody(isMerged: false, withoutProjection: false))
    }

    /// Gives the reply to a find that one group answered, whose cursor, if it has one, becomes the client's.
    private func giveFirstBatch(
        _ reply: GroupReply, to command: ClientCommand, _ request: GroupRequest, of group: GroupID, at node: NodeID,
        _ namespace: Namespace,
        _ completion: @escaping (SingleOutcome) -> Void
    ) {
        var id: Int64 = 0
        let count = Int64(reply.documents.count)
        var left: Int64 = 0
        if reply.openCursor != 0 || count == ReadBody(request.body).batchSize ?? Self.pageMax {
            let query = command.name == "find" ? try? FindArguments(command.body) : nil
            left = query?.isSingleBatch == true ? 0 : (query?.documentsMax ?? .max) - count
        }
        if reply.openCursor != 0 || left > 0 {
            let stream = CursorStream(group: group, node: node, cursor: reply.openCursor, buffer: [])
            do throws(QueryError) {
                try makeRoomForCursor()
                id = cursors.newID(random: random)
                let cursor = try RouterCursor(id: id, namespace: namespace.description, router: self, streams: [stream])
                cursor.leftByLimit = left
                cursors.insert(cursor)
            } catch {
                close(stream)
                return completion(.reply(Router.errorReply(error)))
            }
        }
        let makeReply = { @Sendable [id, name = namespace.description, batch = reply.documents] in
            Router.cursorReply(id: id, namespace: name, batch: batch, isFirst: true)
        }
        guard reply.byteCount > Self.bytesCopiedAtOnce, let workers else { return completion(.reply(makeReply())) }
        workers.run(makeReply) { completion(.reply($0)) }
    }

    /// Sends a write of one statement to the chunk that owns `id`, numbered so that it may be sent again.
    private func startWrite(
        _ command: ClientCommand, _ operation: GroupOperation, _ statement: Document, on id: Value,
        of descriptor: CollectionDescriptor, _ completion: @escaping (SingleOutcome) -> Void
    ) {
        let stamp = command.session ?? command.routersStamp ?? caller.takeSession()
        let context = CommandContext(
            deadline: command.deadline ?? ownStep.deadline + UInt64(statement.byteCount) * options.byteNanoseconds)
        var question = Question(
            operation, to: Targeting.owner(of: id, in: descriptor), of: descriptor, documents: [statement])
        question.request.session = stamp
        question.request.statementIDs = [0]
        caller.start(question, context, in: command.context.transaction) { [self, question] result in
            let outcome: SingleOutcome
            do throws(QueryError) {
                let answer = try result.reply()
                let isChange = command.context.transaction == nil && answer.hasChanged(by: question.request)
                let written = try Self.reply(to: WriteReply(answer.body), isUpdate: operation == .update)
                outcome = .reply(reply(written, changedAt: isChange ? answer.time : nil))
            } catch {
                var again = command
                if command.session == nil { again.routersStamp = stamp }
                outcome = Self.outcome(of: again, failingWith: error, context)
            }
            // The long way goes on under the same number, and gives it back.
            if command.session == nil, case .reply = outcome { caller.giveBack(stamp) }
            completion(outcome)
        }
    }

    /// The collection, if it is one of the kind that has its documents in groups.
    func collection(_ name: String, ofSimple command: ClientCommand) -> (Namespace, CollectionDescriptor)? {
        let namespace = Namespace(trusted: command.database, name)
        guard let descriptor = shardMap[namespace], !descriptor.isView,
            CatalogCollections.descriptor(of: namespace) == nil, command.mayReach(namespace),
            concernsOnly(descriptor, namespace, command)
        else { return nil }
        if let transaction = command.context.transaction {
            guard caller.mayAskAtOnce(about: descriptor, namespace, in: transaction) else { return nil }
        }
        return (namespace, descriptor)
    }

    private static func reply(to written: WriteReply, isUpdate: Bool) throws(QueryError) -> Document {
        let outcome = WriteOutcome(
            matched: try written.matched(), modified: isUpdate ? written.modified : 0,
            errors: written.errors.map { ($0.index, writeError($0.error, at: $0.index)) })
        if outcome.matched == 1, outcome.errors.isEmpty {
            if !isUpdate { return insertedOne }
            if outcome.modified == 1 { return updatedOne }
        }
        return outcome.reply(isUpdate: isUpdate)
    }

    private static let insertedOne: Document = ["n": 1, "ok": 1.0]
    private static let updatedOne: Document = ["n": 1, "nModified": 1, "ok": 1.0]
}

/// The fields of a command that has none that needs a closer look.
private struct SingleArguments {
    let collection: String
    let filter: Document?
    let projection: Document?
    /// Whether a find has a sort, a hint or documents to skip.
    let hasOrder: Bool
    /// The only element of the array that a write's statements may be in.
    let statement: Document?

    /// Nil when there is another field, or one with a value that a client does not usually send.
    init?(_ command: ClientCommand) {
        let isFind = command.name == "find"
        var collection: String?
        var filter: Document?
        var projection: Document?
        var hasOrder = false
        var statement: Document?
        for element in command.body {
            switch element.name {
            case "insert", "update", "find":
                guard case .string(let name) = element.value else { return nil }
                collection = name.string
            case "$db", "lsid", "txnNumber", "$clusterTime": continue
            case "filter" where isFind:
                guard case .document(let document) = element.value else { return nil }
                filter = document
            case "limit" where isFind, "batchSize" where isFind:
                // Whatever the number, there is one document at most. Other values mean something else, or are
                // mistakes.
                guard let count = element.value.int64Exactly, count > 0 else { return nil }
            case "singleBatch" where isFind, "ordered" where !isFind:
                guard case .bool = element.value else { return nil }
            case "projection" where isFind:
                guard case .document(let document) = element.value else { return nil }
                projection = document.isEmpty ? nil : document
            case "sort" where isFind, "skip" where isFind, "hint" where isFind: hasOrder = true
            case "updates" where command.name == "update", "documents" where command.name == "insert":
                guard statement == nil, case .array(let array) = element.value, array.count == 1,
                    case .document(let only)? = array[0]
                else { return nil }
                statement = only
            case "autocommit", "startTransaction", "readConcern":
                guard command.context.transaction != nil else { return nil }
            default: return nil
            }
        }
        guard let collection, !collection.isEmpty else { return nil }
        self.collection = collection
        self.filter = filter
        self.projection = projection
        self.hasOrder = hasOrder
        self.statement = statement
    }

    /// What an update's statement is about, if it changes no more than one document and has no option that the router
    /// must know.
    static func filter(ofUpdate statement: Document) -> Document? {
        var filter: Document?
        var hasChange = false
        for element in statement {
            switch element.name {
            case "q":
                guard case .document(let document) = element.value else { return nil }
                filter = document
            case "u": hasChange = true
            case "multi", "upsert":
                guard case .bool(false) = element.value else { return nil }
            case "hint", "arrayFilters": continue
            default: return nil
            }
        }
        return hasChange ? filter : nil
    }
}

extension ClientCommand {
    /// The only document of a sequence, if that is the only sequence.
    fileprivate func onlyStatement(in name: String) -> Document? {
        guard sequences.count == 1, sequences[0].name == name, sequences[0].documents.count == 1 else { return nil }
        return sequences[0].documents[0]
    }
}
