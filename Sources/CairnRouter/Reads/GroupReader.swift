import CairnBSON
import CairnBase
import CairnProtocol
import CairnQuery

/// A `find` or `aggregate` on some chunks of a collection, with what is asked on each way of a ``ReadRoute``.
struct GroupRead {
    /// A first try for the top `needed` documents of an order, which asks each chunk for only `count`.
    struct Quota {
        let body: @Sendable () -> Document
        let count: Int
        let needed: Int
        let order: SortSpecification
    }

    let operation: GroupOperation
    let targets: Targets
    let descriptor: CollectionDescriptor
    /// Makes the request that asks a chunk for all that it may have to give.
    let body: @Sendable () -> Document
    /// The request that asks one node for the whole result.
    var jointRequest: GroupRequest?
    var quota: Quota?
    /// The approximate size of the query, which decides whether copying it is offloaded.
    var byteCount = 0
    /// Whether the router joins other collections with what the chunks give, so that all need one snapshot.
    var isJoinedByRouter = false
}

/// Starts reads at the groups by the ways of a ``ReadRoute``, and remembers which ways were worth a try.
final class GroupReader: RouterPart {
    let caller: GroupCaller
    private let work: Offloader
    private let cursors: Cursors
    private let snapshots: Snapshots
    private var memory = ReadMemory()

    init(_ cursors: Cursors, _ snapshots: Snapshots) {
        (caller, work, self.cursors, self.snapshots) = (cursors.caller, cursors.work, cursors, snapshots)
    }

    // MARK: - The fast path

    /// Documents of a first batch when the client does not say how many.
    static let pageMax = 101

    /// Asks one group, whose answer is the command's first batch and whose cursor, if it has one, becomes the client's.
    ///
    /// - Parameter documentsMax: how many documents the client can get through a cursor, by its query alone.
    func begin(
        _ command: ClientCommand, _ call: GroupCall, _ namespace: Namespace, documentsMax: Int,
        _ cancellation: Cancellation?,
        _ completion: @escaping (FastPathOutcome) -> Void
    ) {
        let context = CommandContext(deadline: command.deadline ?? .max)
        let giveUp = caller.startNoting(call, context, in: command.context.transaction) { [self] result, node in
            cancellation?.action = nil
            do throws(QueryError) {
                let (reply, name) = (try result.reply(), namespace.description)
                let (batch, left) = (reply.documents, documentsMax - reply.documents.count)
                var id: Int64 = 0
                if reply.openCursor != 0
                    || left > 0 && batch.count == Int(ReadBody(call.request.body).batchSize ?? Int64(Self.pageMax))
                {
                    let stream = CursorStream(group: call.group, node: node, cursor: reply.openCursor, buffer: [])
                    let cursor = RouterCursor(cursors, namespace: name, streams: [stream])
                    (id, cursor.leftByLimit) = (cursor.id, left)
                    do throws(QueryError) { try cursors.keep(cursor) } catch {
                        cursor.close()
                        throw error
                    }
                }
                guard reply.byteCount > Offloader.bytesCopiedAtOnce else {
                    return completion(.reply(Reply.cursor(id: id, namespace: name, batch: batch, isFirst: true)))
                }
                work.offload(
                    { [id] in .reply(Reply.cursor(id: id, namespace: name, batch: batch, isFirst: true)) },
                    then: completion)
            } catch {
                completion(FastPathOutcome(of: command, failingWith: error, context))
            }
        }
        // There is nothing to cancel if the group has answered already.
        if let giveUp { cancellation?.action = giveUp }
    }

    /// Asks one node for a command's whole result: the first way of a ``ReadRoute``.
    ///
    /// - Returns: false, with nothing begun, when no node is worth a try.
    func beginJointly(
        _ command: ClientCommand, _ request: GroupRequest, _ namespace: Namespace, _ cancellation: Cancellation?,
        _ completion: @escaping (FastPathOutcome) -> Void
    ) -> Bool {
        guard
            let node = ReadRoute.jointNode(
                for: request, in: surroundings, now: clock.nanoseconds, &memory, random: caller.random)
        else { return false }
        let context = CommandContext(deadline: command.deadline ?? .max)
        let giveUp = caller.startNoting(jointCall(request, at: node), jointStep(of: context)) { [self] result, _ in
            cancellation?.action = nil
            do throws(QueryError) {
                let (documents, outcome) = try result.jointOutcome()
                memory.note(outcome, ofJoint: request, now: clock.nanoseconds)
                guard outcome == .answered else { throw .stale }
                completion(
                    .reply(Reply.cursor(id: 0, namespace: namespace.description, batch: documents, isFirst: true)))
            } catch {
                completion(FastPathOutcome(of: command, failingWith: error, context))
            }
        }
        if let giveUp { cancellation?.action = giveUp }
        return true
    }

    // MARK: - The general path

    /// Starts a read on its chunks, by the cheapest way that leads to an answer of one moment.
    ///
    /// - Returns: the streams, whether the only one has the whole result of a joint read, and the snapshot that was
    ///   taken for the router's joins.
    func open(
        _ read: GroupRead, _ context: CommandContext
    ) async throws(QueryError) -> (streams: [CursorStream], isJoint: Bool, snapshot: RouterTransaction?) {
        let facts = ReadRoute.Read(
            collection: read.descriptor.id, chunkCount: read.targets.chunks.count, jointRequest: read.jointRequest,
            hasQuota: read.quota != nil, hasVersion: context.readVersion != nil || context.transaction != nil)
        var route = ReadRoute(facts, in: surroundings, now: clock.nanoseconds, &memory, random: caller.random)
        var (context, snapshot) = (context, RouterTransaction?.none)
        while true {
            if case .each = route.way, read.isJoinedByRouter, let taken = try await snapshots.forJoins(context) {
                (context.transaction, snapshot) = (taken, taken)
                route.readAtGivenVersion()
            }
            let way = route.way
            let (streams, outcome) =
                switch way {
                case .joint(let node): try await askJointly(read.jointRequest!, at: node, context)
                case .each(let moment, let usesQuota):
                    try await askEach(read, usesQuota ? read.quota : nil, at: moment, context)
                }
            route.note(outcome, now: clock.nanoseconds, &memory)
            if outcome == .answered {
                if case .joint = way { return (streams, true, nil) }
                return (streams, false, snapshot)
            }
            caller.close(streams)
        }
    }

    private var surroundings: ReadRoute.Surroundings {
        ReadRoute.Surroundings(layout: layout, ownNode: caller.ownNode, readsJointly: options.readsJointly)
    }

    // MARK: - Each chunk

    private func askEach(
        _ read: GroupRead, _ quota: GroupRead.Quota?, at moment: ReadRoute.Moment, _ context: CommandContext
    ) async throws(QueryError) -> ([CursorStream], ReadRoute.Outcome) {
        let makeBody = quota?.body ?? read.body
        var calls = await work.calls(read.operation, to: read.targets, of: read.descriptor, copying: read.byteCount) {
            var body = ReadBody(makeBody())
            if moment == .settled { body.askForSettledVersion() }
            return body.document
        }
        let agreed =
            moment == .agreed ? try await oneMoment(of: read.targets.groups, for: read.descriptor.id, context) : nil
        for place in calls.indices { calls[place].request.readVersion = agreed?[place] ?? context.readVersion }
        let answers = await caller.askNoting(calls, context)
        var streams: [CursorStream] = []
        for case (let call, (.success(let reply), let node)) in zip(calls, answers) {
            streams.append(
                CursorStream(group: call.group, node: node, cursor: reply.openCursor, buffer: reply.documents[...]))
        }
        do throws(QueryError) {
            let replies = try answers.map(\.result).replies()
            if moment == .settled, !ReadVersions.areOneMoment(replies.map { CursorReply($0.body) }) {
                return (streams, .momentsDiffer)
            }
            guard let quota else { return (streams, .answered) }
            var sliceBegan = clock.nanoseconds
            for place in streams.indices {
                streams[place] = try await work.offloadIfLong(context) {
                    [stream = streams[place], order = quota.order] () throws(QueryError) in
                    var stream = stream
                    try stream.makeKeys(order)
                    return stream
                }
                try await work.yield(since: &sliceBegan)
            }
            return (streams, streams.suffice(for: quota.needed, quota: quota.count) ? .answered : .quotasTooSmall)
        } catch {
            // The groups that did open a cursor will not be asked again.
            caller.close(streams)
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
        let promised = try await caller.promises(of: groups.map { ($0, collection) }, context)
        if let version = ReadVersions.agreed(from: promised) { return promised.map { _ in version } }
        var calls = groups.map { GroupCall($0, GroupRequest(.stagedHorizon, collection: .system)) }
        for place in calls.indices { calls[place].request.time = caller.time }
        var last: [AppliedState] = []
        for _ in 0..<Self.stillnessRoundsMax {
            let states = try await caller.ask(calls, context).replies().map(AppliedState.init)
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

    // MARK: - One node

    /// How long a joint read may take. A node answers or refuses much sooner; one that is gone does neither.
    private static let jointReadNanoseconds: UInt64 = 1_000_000_000
    /// The most documents of a joint read; a larger result is read through cursors.
    private static let jointDocumentsMax: Int64 = 1_000

    /// - Parameters:
    ///   - body: as for one group that has everything.
    ///   - byteCount: a lower bound of the size of `body`. A long body is not even made.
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

    private func jointCall(_ request: GroupRequest, at node: NodeID) -> GroupCall {
        // Any of the groups does: the node has the work done on the loop of the one that it is addressed to.
        GroupCall(request.groups[Int(caller.makeToken() % UInt64(request.groups.count))], request, at: node)
    }

    private func jointStep(of context: CommandContext) -> CommandContext {
        context.ending(by: clock.nanoseconds + Self.jointReadNanoseconds)
    }

    private func askJointly(
        _ request: GroupRequest, at node: NodeID, _ context: CommandContext
    ) async throws(QueryError) -> ([CursorStream], ReadRoute.Outcome) {
        let call = jointCall(request, at: node)
        let (documents, outcome) = try await caller.ask(call, jointStep(of: context)).jointOutcome()
        return ([CursorStream(group: call.group, node: node, cursor: 0, buffer: documents[...])], outcome)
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
