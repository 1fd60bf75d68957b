import CairnBSON
import CairnProtocol

extension QueryError {
    /// The catalog has changed under a round of work, or another try of the same write came in between.
    ///
    /// ``GroupCaller/repeatingWhileStale(_:_:)`` catches it and decides what becomes of the command.
    static let stale = QueryError(.staleShardVersion, "the collection was changed while the command ran")

    var isStale: Bool { code == .staleShardVersion }

    /// What a group's refusal means for a command, once ``GroupCaller`` has tried all that it may.
    init(_ failure: GroupFailure) {
        switch failure {
        case .staleEpoch, .droppedCollection, .needsDescriptor, .claimLost: self = .stale
        case .error(let error): self = error
        case .notLeader: self.init(.hostUnreachable, "the group has no leader")
        case .unavailable(let reason): self.init(.hostUnreachable, reason)
        }
    }
}

extension GroupResult {
    func reply() throws(QueryError) -> GroupReply {
        switch self {
        case .success(let reply): return reply
        case .failure(let failure): throw QueryError(failure)
        }
    }
}

extension [GroupResult] {
    /// The replies, when there is one from every group. An answer without one group's part would pass for the whole.
    func replies() throws(QueryError) -> [GroupReply] {
        var replies: [GroupReply] = []
        replies.reserveCapacity(count)
        for result in self {
            // Any other error outweighs staleness: a new map would not mend it.
            do throws(QueryError) { replies.append(try result.reply()) } catch  where error.isStale {}
        }
        guard replies.count == count else { throw .stale }
        return replies
    }
}
