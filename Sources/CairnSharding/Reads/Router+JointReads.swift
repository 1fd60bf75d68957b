import CairnBSON
import CairnQuery

// A query over several groups is short more often than not: fifty documents in an order, what one customer ordered. To ask each group costs
// more than to answer then. So a node that has replicas of all of them is asked first for the whole result (``JointReader``), and the groups
// only when that is not to be had. The order of the documents is the same either way, so that a client who pages through them sees each once.
extension Router {
    /// How long a node may take. It answers or refuses much sooner; one that is gone does neither.
    private static let jointReadNanoseconds: UInt64 = 1_000_000_000
    /// Documents of an answer; what has more is read through cursors.
    private static let jointDocumentsMax: Int64 = 1_000

    /// - Parameter body: of the request, as for one group that has everything; without a batch size.
    /// - Returns: the whole result; nil when the groups have to be asked one by one.
    func readJointly(
        _ operation: GroupOperation, _ body: Document, on groups: [GroupID], of descriptor: CollectionDescriptor,
        _ context: CommandContext
    ) async throws(CommandFailure) -> CursorStream? {
        guard let question = jointQuestion(operation, body, on: groups, of: descriptor) else { return nil }
        let result = await caller.ask(question, jointStep(of: context))
        guard let reply = try wholeReply(result, to: question), let node = question.node else { return nil }
        return CursorStream(group: question.group, node: node, cursor: 0, buffer: reply.documents[...])
    }

    /// What one node is asked for the whole result; nil when the groups have to be asked one by one. The answer is for ``wholeReply(_:to:)``.
    func jointQuestion(
        _ operation: GroupOperation, _ body: Document, on groups: [GroupID], of descriptor: CollectionDescriptor
    ) -> Question? {
        guard options.readsJointly, groups.count > 1, body.byteCount <= options.argumentBytesAtOnce else { return nil }
        let request = GroupRequest(
            operation, collection: descriptor.id, epoch: descriptor.epoch, groups: groups,
            body: body.appending("batchSize", .int64(Self.jointDocumentsMax)))
        guard jointReads.mayTry(request, now: clock.nanoseconds),
            let node = jointReads.node(with: groups, in: layout, own: caller.ownNode, random: random)
        else { return nil }
        // Any of them does: the node has the work done on the loop of the one that it is addressed to.
        let group = groups[Int(caller.makeToken() % UInt64(groups.count))]
        return Question(group, request, at: node)
    }

    func jointStep(of context: CommandContext) -> CommandContext {
        context.ending(by: clock.nanoseconds + Self.jointReadNanoseconds)
    }

    /// The whole result; nil when the groups have to be asked one by one after all.
    func wholeReply(_ result: GroupResult, to question: Question) throws(CommandFailure) -> GroupReply? {
        switch result {
        case .success(let reply):
            jointReads.note(question.request, wasShort: !reply.isUnfinished)
            return reply.isUnfinished ? nil : reply
        case .failure(.error(let error)): throw .error(error)
        case .failure(.unavailable), .failure(.notLeader):
            jointReads.doubt(now: clock.nanoseconds)
            return nil
        case .failure: return nil
        }
    }
}

/// Which node is asked for several groups together, and when none is.
struct JointReads {
    /// Queries that turned out to be too long for it.
    private var shapes = LongShapes()
    /// Until when nobody is asked, because somebody could not answer.
    private var pausedUntil: UInt64 = 0
    private var choice: (layout: UInt64, groups: [GroupID], node: NodeID?)?

    private static let pauseNanoseconds: UInt64 = 1_000_000_000

    /// Whether the query is worth a try. To be asked once for each.
    mutating func mayTry(_ request: GroupRequest, now: UInt64) -> Bool {
        now >= pausedUntil && shapes.isWorthTrying(request)
    }

    mutating func note(_ request: GroupRequest, wasShort: Bool) { shapes.note(request, wasShort: wasShort) }

    /// The node could not answer: after a while another one is asked, if there is one.
    mutating func doubt(now: UInt64) {
        pausedUntil = now + Self.pauseNanoseconds
        choice = nil
    }

    /// A node that is to have replicas of all groups: the router's own, if it is one, else always the same, because questions that come
    /// together cost less.
    mutating func node(
        with groups: [GroupID], in layout: ClusterLayout, own: NodeID?, random: () -> UInt64
    ) -> NodeID? {
        if let choice, choice.layout == layout.version, choice.groups == groups { return choice.node }
        var nodes = layout.nodes.filter { $0.state == .active }.map(\.id)
        for group in groups {
            let voters = layout.group(group)?.voters ?? []
            nodes.removeAll { !voters.contains($0) }
        }
        let node =
            if let own, nodes.contains(own) { own } else {
                nodes.isEmpty ? nil : nodes[Int(random() % UInt64(nodes.count))]
            }
        choice = (layout.version, groups, node)
        return node
    }
}
