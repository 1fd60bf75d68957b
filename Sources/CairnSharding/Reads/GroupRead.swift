import CairnBSON
import CairnQuery

/// A `find` or `aggregate` on some chunks of a collection, with what is asked on each way of a ``ReadRoute``.
struct GroupRead {
    /// The first documents in an order, of which each chunk is asked for `count`.
    struct Share {
        let body: @Sendable () -> Document
        let count: Int64
        let needed: Int64
        let order: SortSpecification
    }

    let operation: GroupOperation
    let targets: Targets
    let descriptor: CollectionDescriptor
    /// What each chunk is asked for all that it may have to give.
    let body: @Sendable () -> Document
    /// What one node is asked for the whole result.
    var jointRequest: GroupRequest?
    var share: Share?
    /// About how long the query is.
    var byteCount = 0
    /// Whether the router joins other collections with what the chunks give, so that all need one snapshot.
    var isJoinedByRouter = false

    init(
        _ operation: GroupOperation, on targets: Targets, of descriptor: CollectionDescriptor,
        body: @escaping @Sendable () -> Document
    ) {
        self.operation = operation
        self.targets = targets
        self.descriptor = descriptor
        self.body = body
    }
}

extension Router {
    /// Starts a read on its chunks, by the cheapest way that leads to an answer of one moment.
    ///
    /// - Returns: the streams, whether the only one has the whole result of a joint read, and the snapshot that was
    ///   taken for the router's joins.
    func open(
        _ read: GroupRead, _ context: CommandContext
    ) async throws(QueryError) -> (streams: [CursorStream], isJoint: Bool, snapshot: RouterTransaction?) {
        let facts = ReadRoute.Read(
            collection: read.descriptor.id, chunkCount: read.targets.chunks.count, jointRequest: read.jointRequest,
            hasShare: read.share != nil, hasVersion: context.readVersion != nil || context.transaction != nil)
        var route = ReadRoute(facts, in: readSurroundings, now: clock.nanoseconds, &readMemory, random: random)
        var (context, snapshot) = (context, RouterTransaction?.none)
        while true {
            if case .each = route.way, read.isJoinedByRouter, let taken = try await snapshotForJoins(context) {
                (context.transaction, snapshot) = (taken, taken)
                route.readAtGivenVersion()
            }
            let way = route.way
            let (streams, outcome) =
                switch way {
                case .joint(let node): try await askJointly(read.jointRequest!, at: node, context)
                case .each(let moment, let isShare):
                    try await askEach(read, isShare ? read.share : nil, at: moment, context)
                }
            route.note(outcome, now: clock.nanoseconds, &readMemory)
            if outcome == .answered {
                if case .joint = way { return (streams, true, nil) }
                return (streams, false, snapshot)
            }
            close(streams)
        }
    }

    var readSurroundings: ReadRoute.Surroundings {
        ReadRoute.Surroundings(layout: layout, ownNode: caller.ownNode, readsJointly: options.readsJointly)
    }

    private func close(_ streams: [CursorStream]) {
        for stream in streams where !stream.isExhausted { close(stream) }
    }

    // MARK: - Each chunk

    private func askEach(
        _ read: GroupRead, _ share: GroupRead.Share?, at moment: ReadRoute.Moment, _ context: CommandContext
    ) async throws(QueryError) -> ([CursorStream], ReadRoute.Outcome) {
        let makeBody = share?.body ?? read.body
        var questions = await questions(read.operation, to: read.targets, of: read.descriptor, copying: read.byteCount)
        {
            var body = ReadBody(makeBody())
            if moment == .settled { body.askForSettledVersion() }
            return body.document
        }
        let agreed =
            moment == .agreed ? try await oneMoment(of: read.targets.groups, for: read.descriptor.id, context) : nil
        for place in questions.indices { questions[place].request.readVersion = agreed?[place] ?? context.readVersion }
        let answers = await caller.askNoting(questions, context)
        var streams: [CursorStream] = []
        for case (let question, (.success(let reply), let node)) in zip(questions, answers) {
            streams.append(
                CursorStream(group: question.group, node: node, cursor: reply.openCursor, buffer: reply.documents[...]))
        }
        do throws(QueryError) {
            let replies = try answers.map(\.result).replies()
            if moment == .settled, !ReadVersions.areOneMoment(replies.map { CursorReply($0.body) }) {
                return (streams, .momentsDiffer)
            }
            guard let share else { return (streams, .answered) }
            var turnBegan = clock.nanoseconds
            for place in streams.indices {
                streams[place] = try await hereOrApart(context) {
                    [stream = streams[place], order = share.order] () throws(QueryError) in
                    var stream = stream
                    try stream.makeKeys(order)
                    return stream
                }
                try await makeWay(since: &turnBegan)
            }
            return (streams, streams.suffice(for: share.needed, share: Int(share.count)) ? .answered : .sharesTooSmall)
        } catch {
            // Those that did open a cursor will not be asked again.
            close(streams)
            throw error
        }
    }

    /// How often groups that cannot agree on a version are asked whether they stand still.
    private static let stillnessRoundsMax = 8

    /// For each group the version to read it at, so that all are read at one moment.
    ///
    /// - Throws: code 246 when there is none to be had.
    func oneMoment(
        of groups: [GroupID], for collection: CollectionID, _ context: CommandContext
    ) async throws(QueryError) -> [Version] {
        let promised = try await promises(of: groups, for: collection, context)
        if let version = ReadVersions.agreed(from: promised) { return promised.map { _ in version } }
        var questions = groups.map { Question($0, GroupRequest(.stagedHorizon, collection: .system)) }
        for place in questions.indices { questions[place].request.time = time }
        var last: [AppliedState] = []
        for _ in 0..<Self.stillnessRoundsMax {
            let states = try await caller.ask(questions, context).replies().map(AppliedState.init)
            if let versions = ReadVersions.unchanged(from: last, to: states) { return versions }
            last = states
        }
        let (first, lowest) = (promised.indices.max { promised[$0] < promised[$1] } ?? 0, promised.min() ?? .zero)
        let seconds = (VersionClock.milliseconds(of: promised[first]) - VersionClock.milliseconds(of: lowest)) / 1_000
        throw QueryError(
            .snapshotUnavailable,
            "the versions of group \(groups[first].rawValue) are \(seconds) s ahead of another's, so the two cannot be "
                + "read at one moment while they are written to: set the nodes' clocks right, and try again when that "
                + "time has come or the writes pause")
    }

    /// For each group a version above all that it has acknowledged: the same for all, where they can agree.
    func agreedVersions(of groups: [GroupID], for collection: CollectionID, _ context: CommandContext)
        async throws(QueryError) -> [Version]
    {
        let promised = try await promises(of: groups, for: collection, context)
        return ReadVersions.agreed(from: promised).map { version in promised.map { _ in version } } ?? promised
    }

    private func promises(
        of groups: [GroupID], for collection: CollectionID, _ context: CommandContext
    ) async throws(QueryError) -> [Version] {
        let questions = groups.map { Question($0, GroupRequest(.promiseReadVersion, collection: collection)) }
        return try await caller.ask(questions, context).replies().map { (reply) throws(QueryError) in
            try PromiseReply(reply.body).promised()
        }
    }

    // MARK: - One node

    /// How long a node may take. It answers or refuses much sooner; one that is gone does neither.
    private static let jointReadNanoseconds: UInt64 = 1_000_000_000
    /// Documents of an answer; what has more is read through cursors.
    private static let jointDocumentsMax: Int64 = 1_000

    /// - Parameters:
    ///   - body: as for one group that has everything.
    ///   - byteCount: that it has at least. A long one is not even made.
    /// - Returns: nil when the body is too long to be a short query's.
    func jointRequest(
        _ operation: GroupOperation, _ body: @autoclosure () -> Document, copying byteCount: Int, on groups: [GroupID],
        of descriptor: CollectionDescriptor
    ) -> GroupRequest? {
        guard byteCount <= options.argumentBytesAtOnce else { return nil }
        let body = body()
        guard body.byteCount <= options.argumentBytesAtOnce else { return nil }
        var whole = ReadBody(body)
        whole.batchSize = Self.jointDocumentsMax
        return GroupRequest(
            operation, collection: descriptor.id, epoch: descriptor.epoch, groups: groups, body: whole.document)
    }

    func jointQuestion(_ request: GroupRequest, at node: NodeID) -> Question {
        // Any of the groups does: the node has the work done on the loop of the one that it is addressed to.
        Question(request.groups[Int(caller.makeToken() % UInt64(request.groups.count))], request, at: node)
    }

    func jointStep(of context: CommandContext) -> CommandContext {
        context.ending(by: clock.nanoseconds + Self.jointReadNanoseconds)
    }

    private func askJointly(
        _ request: GroupRequest, at node: NodeID, _ context: CommandContext
    ) async throws(QueryError) -> ([CursorStream], ReadRoute.Outcome) {
        let question = jointQuestion(request, at: node)
        let (documents, outcome) = try await caller.ask(question, jointStep(of: context)).jointOutcome()
        return ([CursorStream(group: question.group, node: node, cursor: 0, buffer: documents[...])], outcome)
    }
}

extension GroupResult {
    /// What a node's answer to a joint read means.
    ///
    /// - Throws: the query's own errors, which the groups would give too.
    func jointOutcome() throws(QueryError) -> (documents: [Document], ReadRoute.Outcome) {
        switch self {
        case .success(let reply): return (reply.documents, reply.isUnfinished ? .tooLong : .answered)
        case .failure(.error(let error)): throw error
        case .failure(.unavailable), .failure(.notLeader): return ([], .nodeFailed)
        case .failure: return ([], .refused)
        }
    }
}
