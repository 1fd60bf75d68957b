import CairnBSON
import CairnQuery

/// Commands that one group carries out, on a collection that the router knows, which is what most commands are: an insert of one
/// document, a find or an update of one that its `_id` names, any find and most pipelines where one group has the whole collection, and
/// one page in an order where several have it. They need no task, and wait in no frame of a function, only in the request that is under way.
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

        /// A read ends with error 11601, and so does what its group does for it, unless it has ended already. A write goes on: what
        /// becomes of it is not for the router to say.
        func cancel() { action?() }
    }

    /// Carries a command of the simple kind out; nil for others.
    func runSingle(_ command: ClientCommand) async -> SingleOutcome? {
        let awaited = Awaited<SingleOutcome>()
        let cancellation = Cancellation()
        guard begin(command, cancellation: cancellation, completion: { awaited.set($0) }) else { return nil }
        let isRead = command.name == "find" || command.name == "aggregate"
        if let outcome = await awaited.result(isInterruptible: isRead) { return outcome }
        cancellation.cancel()
        return .reply(Router.errorReply(Router.interrupted))
    }

    /// Begins a command that is of the simple kind, without a task. Everything else, also what is wrong with a command, is left to
    /// ``run(_:)``.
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
        switch command.name {
        case "insert": beginInsert(command, completion)
        case "find": beginFind(command, cancellation, completion)
        case "update": beginUpdate(command, completion)
        case "aggregate": beginAggregate(command, cancellation, completion)
        default: false
        }
    }

    private func beginInsert(_ command: ClientCommand, _ completion: @escaping (SingleOutcome) -> Void) -> Bool {
        guard command.sequences.count == 1, command.sequences[0].name == "documents",
            command.sequences[0].documents.count == 1,
            let arguments = SingleArguments(command), arguments.statement == nil,
            let (_, descriptor) = collection(arguments.collection, ofSimple: command),
            command.sequences[0].documents[0].byteCount <= Router.documentBytesMax,
            command.unreadable.isEmpty,
            let (document, id, _) = try? withID(
                command.sequences[0].documents[0].checkedForInsertion(at: insertionTime(of: 0)))
        else { return false }
        // The same document under the same number, should it have to be sent again: an earlier try may have been carried out.
        var again = command
        again.sequences[0].documents[0] = document
        let request = GroupRequest(.insert, collection: descriptor.id, epoch: descriptor.epoch, documents: [document])
        startWrite(again, request, on: id, of: descriptor, completion) { reply throws(CommandFailure) in
            try Self.insertReply(reply)
        }
        return true
    }

    private func beginUpdate(_ command: ClientCommand, _ completion: @escaping (SingleOutcome) -> Void) -> Bool {
        guard let arguments = SingleArguments(command),
            let statement = arguments.statement ?? command.onlyStatement(in: "updates"),
            let filter = SingleArguments.filter(ofUpdate: statement),
            let (_, descriptor) = collection(arguments.collection, ofSimple: command),
            let id = Targeting.plainID(in: filter, of: descriptor)
        else { return false }
        let request = GroupRequest(.update, collection: descriptor.id, epoch: descriptor.epoch, documents: [statement])
        startWrite(command, request, on: id, of: descriptor, completion) { reply throws(CommandFailure) in
            try Self.updateReply(reply)
        }
        return true
    }

    private func beginFind(
        _ command: ClientCommand, _ cancellation: Cancellation?, _ completion: @escaping (SingleOutcome) -> Void
    ) -> Bool {
        guard command.sequences.isEmpty, let arguments = SingleArguments(command),
            let (namespace, descriptor) = collection(arguments.collection, ofSimple: command)
        else { return false }
        guard let (group, body) = question(ofFind: command, arguments, in: descriptor) else {
            return beginJointFind(command, arguments, namespace, descriptor, cancellation, completion)
        }
        let request = GroupRequest(.find, collection: descriptor.id, epoch: descriptor.epoch, body: body)
        startRead(command, request, of: group, descriptor, namespace, cancellation, completion)
        return true
    }

    /// Asks one group, whose answer is the command's first batch.
    func startRead(
        _ command: ClientCommand, _ request: GroupRequest, of group: GroupID, _ descriptor: CollectionDescriptor,
        _ namespace: Namespace, _ cancellation: Cancellation?, _ completion: @escaping (SingleOutcome) -> Void
    ) {
        let context = CommandContext(deadline: command.deadline ?? .max)
        let giveUp = caller.startNoting(Question(group, request, descriptor), context) {
            [self] result, node in
            cancellation?.action = nil
            do throws(CommandFailure) {
                let reply = try result.reply()
                giveFirstBatch(reply, to: command, request, of: group, at: node, namespace, completion)
            } catch {
                switch error {
                case .stale:
                    var again = command
                    again.deadline = context.deadline
                    completion(.startOver(again))
                case .error(let error): completion(.reply(Router.errorReply(error)))
                }
            }
        }
        // It may have been answered already.
        if let giveUp { cancellation?.action = giveUp }
    }

    /// A page of documents in an order, which one node gives for all groups; see ``readJointly(_:_:on:of:_:)``.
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
        var whole = query
        whole.batchSize = nil
        whole.isSingleBatch = false
        let body = whole.groupBody(isMerged: false, withoutProjection: false)
        guard let question = jointQuestion(.find, body, on: descriptor.groups, of: descriptor) else { return false }
        let context = CommandContext(deadline: command.deadline ?? .max)
        let giveUp = caller.startNoting(question, jointStep(of: context)) { [self] result, _ in
            cancellation?.action = nil
            do throws(CommandFailure) {
                if let reply = try wholeReply(result, to: question) {
                    let name = namespace.description
                    return completion(
                        .reply(Router.cursorReply(id: 0, namespace: name, batch: reply.documents, isFirst: true)))
                }
            } catch {
                if case .error(let error) = error { return completion(.reply(Router.errorReply(error))) }
            }
            var again = command
            again.deadline = context.deadline
            completion(.startOver(again))
        }
        if let giveUp { cancellation?.action = giveUp }
        return true
    }

    /// Documents of a first batch when the client does not say how many.
    private static let pageMax: Int64 = 101

    /// The group that has all of the documents, and what it is asked; nil when there are several, or a closer look is needed.
    private func question(
        ofFind command: ClientCommand, _ arguments: SingleArguments, in descriptor: CollectionDescriptor
    ) -> (group: GroupID, body: Document)? {
        let filter = arguments.filter ?? Document()
        if !arguments.hasOrder, let id = Targeting.plainID(in: filter, of: descriptor) {
            var body = DocumentBuilder(capacity: filter.byteCount + (arguments.projection?.byteCount ?? 0) + 40)
            body.append("filter", .document(filter))
            if let projection = arguments.projection { body.append("projection", .document(projection)) }
            return (Targeting.group(of: id, in: descriptor), body.finish())
        }
        guard descriptor.chunks.count == 1, command.body.byteCount <= options.argumentBytesAtOnce,
            let query = try? FindArguments(command.body)
        else { return nil }
        return (descriptor.chunks[0].group, query.groupBody(isMerged: false, withoutProjection: false))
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
        if reply.openCursor != 0 || count == request.body["batchSize"]?.int64Exactly ?? Self.pageMax {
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

    /// Sends a write to the group that owns `id`, numbered so that it may be sent again.
    private func startWrite(
        _ command: ClientCommand, _ request: GroupRequest, on id: Value, of descriptor: CollectionDescriptor,
        _ completion: @escaping (SingleOutcome) -> Void,
        reply: @escaping (GroupReply) throws(CommandFailure) -> Document
    ) {
        let stamp = command.session ?? command.routersStamp ?? caller.takeSession()
        let context = command.deadline.map { CommandContext(deadline: $0) } ?? ownStep
        var request = request
        request.session = stamp
        request.statementIDs = [0]
        // Chunks cover every slot, an invariant of descriptors.
        let group = Targeting.group(of: id, in: descriptor)
        caller.start(Question(group, request, descriptor), context) { [self] result in
            let outcome: SingleOutcome
            do throws(CommandFailure) {
                outcome = .reply(try reply(result.reply()))
            } catch {
                switch error {
                case .stale:
                    var again = command
                    again.deadline = context.deadline
                    if command.session == nil { again.routersStamp = stamp }
                    return completion(.startOver(again))
                case .error(let error):
                    let isRetryable = command.session != nil && Router.isWorthDriversRetry(error)
                    outcome = .reply(Router.errorReply(error, retryable: isRetryable))
                }
            }
            if command.session == nil { caller.giveBack(stamp) }
            completion(outcome)
        }
    }

    /// The collection, if it is one of the kind that has its documents in groups.
    func collection(_ name: String, ofSimple command: ClientCommand) -> (Namespace, CollectionDescriptor)? {
        let namespace = Namespace(trusted: command.database, name)
        guard let descriptor = shardMap[namespace], !descriptor.isView,
            CatalogCollections.descriptor(of: namespace) == nil
        else { return nil }
        return (namespace, descriptor)
    }

    private static func insertReply(_ reply: GroupReply) throws(CommandFailure) -> Document {
        let stored = try reply.body.countField("n")
        let refused = try reply.body.writeErrors()
        if stored == 1, refused.isEmpty { return insertedOne }
        var builder = DocumentBuilder()
        builder.append("n", .int32(Int32(clamping: stored)))
        append(writeErrors: refused.map { ($0.0, writeError($0.1, at: $0.0)) }, to: &builder)
        builder.append("ok", .double(1))
        return builder.finish()
    }

    private static func updateReply(_ reply: GroupReply) throws(CommandFailure) -> Document {
        let matched = try reply.body.countField("n")
        let modified = try reply.body.countField("nModified")
        let refused = try reply.body.writeErrors()
        if matched == 1, modified == 1, refused.isEmpty { return updatedOne }
        var builder = DocumentBuilder()
        builder.append("n", number(matched))
        builder.append("nModified", number(modified))
        append(writeErrors: refused.map { ($0.0, writeError($0.1, at: $0.0)) }, to: &builder)
        builder.append("ok", .double(1))
        return builder.finish()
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
    /// The only element of the array that an update's statements may be in.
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
                // Whatever the number, there is one document at most. Other values mean something else, or are mistakes.
                guard let count = element.value.int64Exactly, count > 0 else { return nil }
            case "singleBatch" where isFind, "ordered" where !isFind:
                guard case .bool = element.value else { return nil }
            case "projection" where isFind:
                guard case .document(let document) = element.value else { return nil }
                projection = document.isEmpty ? nil : document
            case "sort" where isFind, "skip" where isFind, "hint" where isFind: hasOrder = true
            case "updates" where command.name == "update":
                guard case .array(let array) = element.value, array.count == 1, case .document(let only)? = array[0]
                else { return nil }
                statement = only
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

    /// What an update's statement is about, if it changes no more than one document and has no option that the router must know.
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
