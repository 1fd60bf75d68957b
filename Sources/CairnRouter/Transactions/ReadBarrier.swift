import CairnBSON
import CairnBase
import CairnProtocol
import CairnScheduling

/// What the groups had acknowledged when a transaction or a cursor began. Its snapshot has to be at or above that.
struct Acknowledged: Sendable {
    /// For each group that answered in time, a version at or above all that it had acknowledged.
    var versions: [GroupID: Version] = [:]
    /// The collections in which a commit is staged whose version may be that of a group which did not answer, or is far
    /// ahead.
    var doubtful: [GroupID: Set<CollectionID>] = [:]
    /// Parts of collections whose groups have chosen the snapshot, knowing what they had acknowledged there.
    private var confirmed: [GroupID: Set<CollectionID>] = [:]

    mutating func confirm(_ collection: CollectionID, in group: GroupID) {
        confirmed[group, default: []].insert(collection)
    }

    /// The lowest snapshot that has all of it in a group's part of a collection; nil when that is not known.
    func floor(of collection: CollectionID, in group: GroupID) -> Version? {
        if confirmed[group]?.contains(collection) == true { return .zero }
        return doubtful[group]?.contains(collection) == true ? nil : versions[group]
    }
}

/// Finds out what all groups have acknowledged: Raft's read index, for a whole cluster.
///
/// Clocks cannot tell that, since a new leader stamps seconds ahead of them. And nobody knows which groups a
/// transaction will come to, so the leaders of all are asked. One round serves all who have come by the time it begins.
/// A group that does not answer is left out until it does, so that it holds up only those who need it.
///
/// - Note: not `Sendable`; it lives on its router's loop.
final class ReadBarrier {
    /// About as long as an election takes.
    private static let patienceNanoseconds: UInt64 = 1_000_000_000

    private let caller: GroupCaller
    private let clock: any Scheduler
    /// Those who came after the round under way had begun.
    private var waiting: [(Acknowledged) -> Void] = []
    private var isAsking = false
    private var rounds = 0
    /// The groups that are left out.
    private var silent: Set<GroupID> = []
    /// Those whose versions were too far ahead for others to follow.
    private var ahead: Set<GroupID> = []

    init(_ caller: GroupCaller) { (self.caller, clock) = (caller, caller.clock) }

    /// Waits for a round that begins after this call. The router's time is then at or above the versions of all groups
    /// that are not far ahead.
    ///
    /// - Parameter context: whose limit, if it has one, ends the wait: no group is known to have answered then.
    func pass(_ context: CommandContext) async throws(QueryError) -> Acknowledged {
        let awaited = Awaited<Acknowledged>()
        var isAnswered = false
        let answer: (Acknowledged) -> Void = { if !exchange(&isAnswered, with: true) { awaited.set($0) } }
        waiting.append(answer)
        if !isAsking { beginRound() }
        if let limit = context.limit, case let now = clock.nanoseconds, limit < now + 2 * Self.patienceNanoseconds {
            clock.schedule(afterNanoseconds: max(limit, now) - now) { answer(Acknowledged()) }
        }
        guard let acknowledged = await awaited.result(isInterruptible: true) else { throw .interruption }
        return acknowledged
    }

    private func beginRound() {
        isAsking = !waiting.isEmpty
        guard isAsking else { return }
        rounds += 1
        let (served, doubted) = (exchange(&waiting, with: []), silent.union(ahead))
        let asked = caller.layout.groups.map(\.id).filter { !silent.contains($0) }
        let request = GroupRequest(
            .stagedHorizon, collection: .system, body: HorizonBody(doubting: doubted.sorted()).document)
        let context = CommandContext(deadline: clock.nanoseconds + Self.patienceNanoseconds)
        var (acknowledged, answersLeft, isOutdated) = (Acknowledged(), asked.count + 1, false)
        let countDown = { [self] in
            answersLeft -= 1
            guard answersLeft == 0 else { return }
            // The groups have to say what they share with one that has just come into doubt.
            if isOutdated { waiting = served + waiting } else { for answer in served { answer(acknowledged) } }
            beginRound()
        }
        for group in asked {
            caller.start(GroupCall(group, request), context) { [self] result in
                defer { countDown() }
                let state = (try? result.get()).map(AppliedState.init)
                if !note(state, of: group), !doubted.contains(group) { isOutdated = true }
                guard let state else { return }
                acknowledged.versions[group] = state.version
                if case let doubtful = state.doubtful, !doubtful.isEmpty {
                    acknowledged.doubtful[group] = Set(doubtful)
                }
            }
        }
        countDown()
    }

    /// - Returns: whether the router's time has followed the group's.
    private func note(_ state: AppliedState?, of group: GroupID) -> Bool {
        guard let state else {
            silent.insert(group)
            probe(group)
            return false
        }
        // By the leader's clock, which its peers check. Nobody checks that of a router outside a node.
        let isBelieved = caller.hear(state.version, atWallMilliseconds: state.wallMilliseconds)
        if isBelieved { ahead.remove(group) } else { ahead.insert(group) }
        return isBelieved
    }

    /// Asks a silent group until it answers, for as long as there are rounds.
    private func probe(_ group: GroupID) {
        let call = GroupCall(group, GroupRequest(.stagedHorizon, collection: .system))
        // Later, so that a refusal which comes at once leads to no recursion.
        clock.schedule(afterNanoseconds: Self.patienceNanoseconds / 100) { [weak self, rounds] in
            guard let self else { return }
            let context = CommandContext(deadline: clock.nanoseconds + 10 * Self.patienceNanoseconds)
            caller.start(call, context) { [weak self] result in
                guard let self else { return }
                if case .failure = result, self.rounds > rounds { return probe(group) }
                silent.remove(group)
            }
        }
    }
}
