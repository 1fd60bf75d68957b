import CairnBase
import CairnDatabase
import CairnProtocol
import CairnReplication
import CairnScheduling
import CairnStorage

/// Carries out reads of several groups on the replicas of one node, whoever leads them (``JointRead``).
///
/// Before it reads, the leaders close a version (``GroupOperation/closeVersion``) that is at or above all that was
/// acknowledged, and the replicas here catch up with it. So such a read is as linearizable as one that the leaders
/// answer, and sees all groups at one moment. One round of questions serves all reads that have come by the time it
/// begins; those that come meanwhile share the next one, which is under way while the former ones read.
///
/// - Note: not `Sendable`; it lives on one loop of the node, with the router whose connections it uses.
public final class JointReader {
    private unowned let leaders: any GroupLeaders
    private weak var replicas: (any LocalReplicas)?
    private let clock: any Scheduler
    private let readers: (any Workers)?

    private var waiting: [Waiting] = []
    /// Reads that have their version and have not begun. Those of all rounds have one share of the loop together.
    private var due = FairQueue<CollectionID, Due>()
    /// Whether they are being carried out, or will be after a pause.
    private var isReading = false
    /// Whether a round is under way, or about to begin.
    private var isAsking = false
    /// The newest version that a leader had, when that was newer than what it was to close.
    private var newest = Version(rawValue: 0)

    /// Reads that have not begun; one more is refused, and its router asks the groups.
    private static let waitingMax = 10_000
    /// How long a round may take. Who waited in vain asks the leaders, which have more patience.
    private static let patienceNanoseconds: UInt64 = 100_000_000
    /// Long enough for the loop to look at its connections.
    private static let pauseNanoseconds: UInt64 = 5_000
    /// How often a newer version is tried when a leader's clock is ahead.
    private static let triesMax = 3

    private struct Waiting {
        let request: GroupRequest
        let completion: (Result<GroupReply, GroupFailure>) -> Void
    }

    private struct Due {
        let read: Waiting
        /// Of all groups of its round.
        let shares: [GroupShare]
        let version: Version
    }

    /// The reads that go by one version.
    private final class Round {
        let reads: [Waiting]
        let groups: [GroupID]
        let deadline: UInt64
        var version = Version(rawValue: 0)
        /// For each group the version of its last entry that is seen.
        var last: [Version] = []
        var answersLeft = 0
        var tries = 0
        var isOver = false

        init(_ reads: [Waiting], deadline: UInt64) {
            self.reads = reads
            self.deadline = deadline
            groups = Set(reads.flatMap(\.request.groups)).sorted()
        }
    }

    /// - Parameters:
    ///   - leaders: closes versions with them.
    ///   - readers: where reads go that have to wait for the disk; without, they are waited for.
    public init(
        leaders: any GroupLeaders, replicas: any LocalReplicas, clock: any Scheduler, readers: (any Workers)?
    ) {
        self.leaders = leaders
        self.replicas = replicas
        self.clock = clock
        self.readers = readers
    }

    /// Carries out a request that names its groups (``GroupRequest/groups``). `completion` is called once, never before
    /// this returns: with the whole result, with ``GroupReply/isUnfinished``, or with a refusal. Except for a query's
    /// own errors the groups can be asked one by one then.
    public func execute(_ request: GroupRequest, completion: @escaping (Result<GroupReply, GroupFailure>) -> Void) {
        guard request.operation == .find || request.operation == .aggregate,
            waiting.count + due.count < Self.waitingMax,
            // Each of them is asked, so what a peer may name is bounded by what there is.
            request.groups.count <= leaders.groupCount
        else {
            return clock.schedule(afterNanoseconds: 0) {
                completion(.failure(.unavailable("this node cannot read several groups together now")))
            }
        }
        waiting.append(Waiting(request: request, completion: completion))
        guard !isAsking else { return }
        isAsking = true
        // Once all that has arrived with this turn of the loop is here.
        clock.schedule(afterNanoseconds: 0) { [weak self] in self?.begin() }
    }

    // MARK: - Rounds

    private func begin() {
        isAsking = !waiting.isEmpty
        guard isAsking else { return }
        let round = Round(waiting, deadline: clock.nanoseconds + Self.patienceNanoseconds)
        waiting = []
        closeVersion(for: round)
    }

    private func closeVersion(for round: Round) {
        round.version = ReadVersions.toClose(wallMilliseconds: clock.wallMilliseconds, notBelow: newest)
        round.last = round.groups.map { _ in Version(rawValue: 0) }
        round.answersLeft = round.groups.count
        round.tries += 1
        var isBehind = false
        let request = GroupRequest(.closeVersion, collection: .system, readVersion: round.version)
        for (place, group) in round.groups.enumerated() {
            leaders.ask(leaderOf: group, request, deadline: round.deadline) { [weak self] result in
                guard let self, !round.isOver else { return }
                guard case .success(let reply) = result else {
                    return end(round, .unavailable("group \(group) did not close a version in time"))
                }
                let closed = ClosedVersionReply(reply.body)
                if let last = closed.last {
                    round.last[place] = last
                } else if let ahead = closed.newest {
                    newest = max(newest, ahead)
                    isBehind = true
                }
                round.answersLeft -= 1
                guard round.answersLeft == 0 else { return }
                guard isBehind else { return catchUp(round) }
                guard round.tries < Self.triesMax else {
                    return end(round, .unavailable("the groups' clocks are too far apart"))
                }
                closeVersion(for: round)
            }
        }
    }

    /// Waits for the replicas here.
    private func catchUp(_ round: Round) {
        guard let replicas else { return end(round, .unavailable("the node is shutting down")) }
        replicas.shares(of: Array(zip(round.groups, round.last)), deadline: round.deadline) { [weak self] shares in
            guard let self else { return }
            guard let shares else { return end(round, .unavailable("the replicas of this node are behind")) }
            round.isOver = true
            for read in round.reads {
                due.append(Due(read: read, shares: shares, version: round.version), to: read.request.collection)
            }
            begin()
            guard !isReading else { return }
            isReading = true
            // What the next round asks is to be on its way while these read.
            if isAsking { pause() } else { read(forNanoseconds: 0) }
        }
    }

    private func end(_ round: Round, _ failure: GroupFailure) {
        round.isOver = true
        for read in round.reads { read.completion(.failure(failure)) }
        begin()
    }

    // MARK: - Reading

    /// Lets the loop send what the next round asks, and answer what others do. Reads then go on for as long as that
    /// took, or a busy loop would leave them one in each turn.
    private func pause() {
        let began = clock.nanoseconds
        let goOn = { [self] in
            read(forNanoseconds: min(clock.nanoseconds &- began, clock.timeSliceNanoseconds))
        }
        guard !clock.isSliceSpent else { return clock.yield(goOn) }
        clock.schedule(afterNanoseconds: Self.pauseNanoseconds, goOn)
    }

    /// Carries out one read, and more until that time is over.
    private func read(forNanoseconds time: UInt64) {
        let began = clock.nanoseconds
        var now = began
        while let next = due.popNext(now: now) {
            carryOut(next.read, next.shares.filter { next.read.request.groups.contains($0.group) }, at: next.version)
            now = clock.nanoseconds
            if now &- began >= time { break }
        }
        isReading = !due.isEmpty
        if isReading { pause() }
    }

    private func carryOut(_ waiting: Waiting, _ shares: [GroupShare], at version: Version) {
        let completion = { (result: Result<GroupReply, GroupFailure>) in
            guard waiting.request.time != .zero, case .success(var reply) = result else {
                return waiting.completion(result)
            }
            reply.time = version
            waiting.completion(.success(reply))
        }
        let read: JointRead
        do throws(GroupFailure) {
            read = try JointRead(waiting.request, shares, at: version, clock.context)
        } catch {
            return completion(.failure(error))
        }
        if let answer = read.runBriefly() { return completion(answer.result) }
        guard let readers else { return completion(read.run().result) }
        readers.submit(.bulk, { read.run() }) { completion($0.result) }
    }
}
