import CairnBSON
import CairnBase
import CairnProtocol
import CairnStorage

/// A `find` or `aggregate` over several groups, carried out as a whole on replicas that one node has of all of them.
///
/// It is planned once, and the groups' index entries are merged while they are read: so no more documents are looked up than if one
/// group had them all, and only the result travels. It is for queries that are short. What turns out to be long, or has more to give
/// than one answer holds, is left to the groups, which work side by side and keep cursors.
public struct JointRead: Sendable {
    private let query: Query
    private let shares: [GroupShare]

    /// - Parameters:
    ///   - shares: of all groups that have documents of the request's collections. Each has to have applied everything at or below
    ///     `version`, and nothing may come there any more (``GroupOperation/closeVersion``).
    /// - Throws: ``GroupFailure`` when the shares do not have the collections as the request knows them.
    public init(
        _ request: GroupRequest, _ shares: [GroupShare], at version: Version, _ context: EvaluationContext
    ) throws(GroupFailure) {
        let own = try JointCollection(request.collection, epoch: request.epoch, in: shares, at: version)
        var query = Query(
            engine: own.parts[0].engine, group: shares[0].group, options: shares[0].options, collection: own.whole,
            request: request, context: context, version: version)
        query.joint[request.collection] = own
        do {
            let found = try request.joinedCollections { (id, epoch) throws in
                let joined = try JointCollection(id, epoch: epoch, in: shares, at: version)
                query.joint[id] = joined
                return joined.whole
            }
            query.joined = found ?? [:]
        } catch {
            throw GroupFailure(wrapping: error)
        }
        self.query = query
        self.shares = shares
    }

    /// Answers from memory, if that is quickly done.
    ///
    /// - Returns: nil when it is not: then ``run(isOverdue:)`` does it.
    public func runBriefly() -> GroupAnswer? {
        do {
            guard query.takesInlineAttempt(), let result = try query.runInMemory() else { return nil }
            return Self.answer(result)
        } catch {
            noteDamage(error)
            return .failure(GroupFailure(wrapping: error))
        }
    }

    /// Tells the group whose tablet it was that it has to be replaced.
    private func noteDamage(_ error: any Error) {
        guard let error = error as? StorageError, error.code == .corruption, let file = error.file else { return }
        shares.first { $0.engine.hasFile(file) }?.damageMet.note(error)
    }

    /// Answers on any thread, whatever of the disk that takes.
    public func run(isOverdue: (@Sendable () -> Bool)? = nil) -> GroupAnswer {
        var retained: [Engine] = []
        defer { for engine in retained { engine.release(query.seen) } }
        do {
            for share in shares {
                try share.engine.retain(query.seen)
                retained.append(share.engine)
            }
        } catch {
            return .failure(GroupFailure(wrapping: error))
        }
        let read = DeferredRead(.query(query), stepsMax: query.options.stepsOfShortReads)
        let outcome = read.run(isOverdue: isOverdue)
        if let damage = outcome.damage { noteDamage(damage) }
        guard case .query(_, let result) = outcome.found else { return .reply(Self.unfinished) }
        switch result {
        case .success(let found): return Self.answer(found)
        case .failure(let failure): return .failure(failure)
        }
    }

    private static func answer(_ result: QueryResult) -> GroupAnswer {
        guard case .firstBatch(let documents, nil, let version) = result else { return .reply(unfinished) }
        return .reply(
            GroupReply(CursorReply(wholeAt: version), documents: documents))
    }

    private static let unfinished = GroupReply(CursorReply.unfinished)
}
