import CairnBSON
import CairnBase
import CairnProtocol

// Commands are written as if there were no transactions. What they ask of groups gets its snapshot here.
extension GroupCaller {
    typealias Answer = (result: GroupResult, node: NodeID)

    func ask(_ calls: [GroupCall], in transaction: RouterTransaction, _ context: CommandContext) async -> [Answer] {
        var plain = context
        plain.transaction = nil
        // The catalog is read as it is now; `Catalog.lookUp` and `confirmMissing` see to it that this does no harm.
        let places = calls.indices.filter {
            calls[$0].request.operation.isStatement && calls[$0].group != .meta
        }
        guard !places.isEmpty else { return await askNoting(calls, plain) }
        do throws(QueryError) {
            guard transaction.isOpen else { throw transaction.refusal }
            try await takeSnapshot(for: places.map { calls[$0] }, of: transaction, plain)
        } catch {
            note(error, in: transaction)
            return calls.map { _ in (.failure(.error(error)), NodeID(rawValue: 0)) }
        }
        return await ask(calls, marking: places, as: transaction, plain)
    }

    /// - Parameter context: without the transaction.
    func ask(
        _ calls: [GroupCall], marking places: [Int], as transaction: RouterTransaction, _ context: CommandContext
    ) async -> [Answer] {
        var calls = calls
        for place in places { mark(&calls[place], as: transaction) }
        let answers = await askNoting(calls, context)
        for place in places { note(answers[place].result, to: calls[place], in: transaction) }
        return answers
    }

    /// Whether a transaction can use a collection on the fast path: without asking the catalog or other groups.
    func allowsFastPath(
        about descriptor: CollectionDescriptor, _ namespace: Namespace, in transaction: RouterTransaction
    ) -> Bool {
        let used = transaction.state.collections[namespace] ?? descriptor.id
        guard transaction.state.created.isEmpty, used == descriptor.id else { return false }
        let since = max(descriptor.readableSince, descriptor.createdAt)
        guard transaction.state.snapshot.map({ $0 >= since }) ?? hear(since) else { return false }
        // A group chooses no snapshot that is older than this router's time.
        let snapshot = transaction.state.snapshot ?? time
        return descriptor.chunks.allSatisfy { transaction.isCovered(descriptor.id, in: $0.group, by: snapshot) }
    }

    /// As ``start(_:_:completion:)``, within a transaction if there is one; see ``allowsFastPath(about:_:in:)``.
    @inline(__always)
    func start(
        _ call: GroupCall, _ context: CommandContext, in transaction: RouterTransaction?,
        completion: @escaping (GroupResult) -> Void
    ) {
        guard let transaction else { return start(call, context, completion: completion) }
        _ = startNoting(call, context, in: transaction) { result, _ in completion(result) }
    }

    /// As ``startNoting(_:_:completion:)``, within a transaction if there is one.
    func startNoting(
        _ call: GroupCall, _ context: CommandContext, in transaction: RouterTransaction?,
        completion: @escaping (GroupResult, NodeID) -> Void
    ) -> (() -> Void)? {
        guard let transaction else { return startNoting(call, context, completion: completion) }
        var marked = call
        mark(&marked, as: transaction)
        return startNoting(marked, context) { [self] result, node in
            note(result, to: call, in: transaction)
            completion(result, node)
        }
    }

    /// Makes a request one of the transaction, which notes where it may leave something.
    private func mark(_ call: inout GroupCall, as transaction: RouterTransaction) {
        let (group, isWrite) = (call.group, call.request.operation.isWrite)
        call.request.transaction = transaction.mark(for: group)
        call.request.readVersion = nil
        if isWrite { transaction.state.hasWrites = true }
        if isWrite || transaction.isSerializable, transaction.state.workspaces[group] == nil {
            transaction.state.workspaces[group] = 0
        }
    }

    /// Takes in what a group's answer says of the transaction.
    private func note(_ result: GroupResult, to call: GroupCall, in transaction: RouterTransaction) {
        do throws(QueryError) {
            guard let mark = try result.reply().transaction else { return }
            // What its client writes later, through any router, is not to be in the snapshot.
            if let snapshot = mark.snapshot { hear(snapshot) }
            if transaction.state.snapshot == nil { transaction.state.snapshot = mark.snapshot }
            if mark.workspace != 0 { transaction.state.workspaces[call.group] = mark.workspace }
            if let used = call.descriptor {
                transaction.state.collections[Namespace(used)] = used.id
            }
        } catch {
            // A group that goes by a newer descriptor holds nothing of the statement, and would refuse the commit.
            if error.isStale, transaction.state.workspaces[call.group] == 0 {
                transaction.state.workspaces[call.group] = nil
                if transaction.state.workspaces.isEmpty { transaction.state.hasWrites = false }
            }
            note(error, in: transaction)
        }
    }

    /// One group chooses the snapshot as it answers. Several have to agree on it first.
    private func takeSnapshot(
        for calls: [GroupCall], of transaction: RouterTransaction, _ context: CommandContext
    ) async throws(QueryError) {
        let descriptor = calls[0].descriptor
        let since = descriptor?.readableSince ?? .zero
        let places = calls.map { (group: $0.group, collection: $0.request.collection) }
        let snapshotOrTime = transaction.state.snapshot ?? time
        let uncovered = places.filter { !transaction.isCovered($0.collection, in: $0.group, by: snapshotOrTime) }
        if let snapshot = transaction.state.snapshot {
            guard uncovered.isEmpty else { throw try await refusal(of: snapshot, lacking: uncovered, context) }
        } else {
            // A group chooses none that is older than this router's time.
            if hear(since), calls.count == 1, uncovered.isEmpty { return }
            let promised = try await highestPromise(of: places, context)
            transaction.state.snapshot = promised
            // A promise waits for the commits that are staged in its collection, and says nothing of the others.
            for (group, collection) in uncovered { transaction.state.acknowledged?.confirm(collection, in: group) }
        }
        guard let snapshot = transaction.state.snapshot, snapshot < since else { return }
        let namespace = descriptor?.namespace ?? ""
        if hear(since) { throw .snapshotUnavailable(namespace) }
        // The next snapshot would be no better, so this is not for drivers to try again.
        let seconds = (VersionClock.milliseconds(of: since) - VersionClock.milliseconds(of: snapshot)) / 1_000
        throw QueryError(
            .badValue,
            "\(namespace) was spread, renamed or replaced at a time that is \(seconds) s ahead of this snapshot: set "
                + "the nodes' clocks right, and try again when that time has come")
    }

    /// Why a snapshot cannot be used with groups that did not say in time what they had acknowledged, or are far ahead.
    /// It waits for them, so that the next try can succeed.
    private func refusal(
        of snapshot: Version, lacking places: [(group: GroupID, collection: CollectionID)], _ context: CommandContext
    ) async throws(QueryError) -> QueryError {
        let (present, group) = (try await highestPromise(of: places, context), places[0].group.rawValue)
        guard hear(present) else {
            let ahead = max(present, snapshot).rawValue - snapshot.rawValue
            return QueryError(
                .badValue,
                "the versions of group \(group) are \(VersionClock.milliseconds(of: Version(ahead)) / 1_000) s ahead of "
                    + "this snapshot: set the nodes' clocks right, and try again when that time has come")
        }
        return QueryError(
            .snapshotUnavailable,
            "group \(group) did not answer when the snapshot was taken, which may lack its last writes; try again")
    }

    /// A version above all that these groups have written.
    func highestPromise(
        of places: [(group: GroupID, collection: CollectionID)], _ context: CommandContext
    ) async throws(QueryError) -> Version {
        try await promises(of: places, context).max() ?? .zero
    }

    /// For each group a version above all that it has acknowledged: the same for all, where they can agree.
    func agreedVersions(of groups: [GroupID], for collection: CollectionID, _ context: CommandContext)
        async throws(QueryError) -> [Version]
    {
        let promised = try await promises(of: groups.map { ($0, collection) }, context)
        return ReadVersions.agreed(from: promised).map { version in promised.map { _ in version } } ?? promised
    }

    /// For each group a version above all that it has written.
    func promises(
        of places: [(group: GroupID, collection: CollectionID)], _ context: CommandContext
    ) async throws(QueryError) -> [Version] {
        let calls = places.map { GroupCall($0.group, GroupRequest(.promiseReadVersion, collection: $0.collection)) }
        return try await ask(calls, context).replies().map { (reply) throws(QueryError) in
            try PromiseReply(reply.body).promised()
        }
    }

    private func note(_ error: QueryError, in transaction: RouterTransaction) {
        guard !error.isStale, QueryError.isTransient(error.code, isEnd: false) else { return }
        transaction.state.transientFailure = transaction.state.transientFailure ?? error
    }
}
