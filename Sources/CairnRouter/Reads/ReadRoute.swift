import CairnBase
import CairnProtocol

/// Which way a read of a collection's chunks goes, and which one next when that does not lead to the answer.
///
/// It decides and asks nobody; ``GroupReader`` does the asking. The ways, cheapest first:
///
/// 1. *Joint*: one node that has replicas of all groups gives the whole result. Most queries are short, and to ask each
///    group costs more than to answer them.
/// 2. *Each chunk, for its quota* of the first documents in an order (`ChunkQuotas.swift`).
/// 3. *Each chunk, for all* that it may have to give.
///
/// The last two are tried at a ``Moment/settled`` moment before an ``Moment/agreed`` one. The order of the documents is
/// the same on every way, so a client who pages through them sees each once.
struct ReadRoute {
    /// What the choice depends on.
    struct Read {
        var collection: CollectionID
        var chunkCount: Int
        /// What one node would be asked; nil when the whole result cannot be had from one.
        var jointRequest: GroupRequest?
        var hasQuota = false
        /// Whether the command says at which version it reads.
        var hasVersion = false
    }

    /// What the router knows when the read begins.
    struct Surroundings {
        var layout: ClusterLayout
        var ownNode: NodeID?
        var readsJointly = true
    }

    /// How the chunks come to be read at one version; see `ReadVersions`.
    enum Moment: Equatable {
        /// They need not: there is only one.
        case newest
        /// The command has named the version.
        case given
        /// Each answers from its newest state, and the answers show whether that was one moment.
        case settled
        /// Each promises a version first, which costs a round trip.
        case agreed
    }

    enum Way: Equatable {
        case joint(NodeID)
        case each(Moment, usesQuota: Bool)
    }

    enum Outcome {
        case answered
        /// The joint read would have taken too long.
        case tooLong
        /// The node that was asked for it did not answer, or its replicas were behind.
        case nodeFailed
        /// That node has another descriptor. The groups' leaders say which one is right.
        case refused
        case momentsDiffer
        case quotasTooSmall
    }

    private var read: Read
    private(set) var way = Way.each(.newest, usesQuota: false)

    /// - Parameter now: by the monotonic clock.
    init(_ read: Read, in surroundings: Surroundings, now: UInt64, _ memory: inout ReadMemory, random: () -> UInt64) {
        self.read = read
        if !read.hasVersion, let request = read.jointRequest,
            let node = Self.jointNode(for: request, in: surroundings, now: now, &memory, random: random)
        {
            way = .joint(node)
        } else {
            way = .each(firstMoment(&memory), usesQuota: read.hasQuota)
        }
    }

    /// The node to ask for the whole result; nil when that is not worth a try. To be asked once for each read.
    static func jointNode(
        for request: GroupRequest, in surroundings: Surroundings, now: UInt64, _ memory: inout ReadMemory,
        random: () -> UInt64
    ) -> NodeID? {
        guard surroundings.readsJointly, request.groups.count > 1, memory.joint.mayTry(now: now),
            memory.short.allows(ReadShape(request))
        else { return nil }
        return memory.joint.node(
            with: request.groups, in: surroundings.layout, own: surroundings.ownNode, random: random)
    }

    /// Takes in what came of ``way``. Unless the read is answered, ``way`` is the next one afterwards.
    mutating func note(_ outcome: Outcome, now: UInt64, _ memory: inout ReadMemory) {
        switch way {
        case .joint:
            if let request = read.jointRequest { memory.note(outcome, ofJoint: request, now: now) }
            if outcome != .answered { way = .each(firstMoment(&memory), usesQuota: read.hasQuota) }
        case .each(let moment, let usesQuota):
            if moment == .settled { memory.settled.note(succeeded: outcome != .momentsDiffer, read.collection) }
            if outcome == .momentsDiffer { way = .each(.agreed, usesQuota: usesQuota) }
            if outcome == .quotasTooSmall { way = .each(firstMoment(&memory), usesQuota: false) }
        }
    }

    /// Takes in that the command has come by a version since it began.
    mutating func readAtGivenVersion() {
        read.hasVersion = true
        way = .each(.given, usesQuota: read.hasQuota)
    }

    private func firstMoment(_ memory: inout ReadMemory) -> Moment {
        if read.hasVersion { return .given }
        guard read.chunkCount > 1 else { return .newest }
        return memory.settled.allows(read.collection) ? .settled : .agreed
    }
}
