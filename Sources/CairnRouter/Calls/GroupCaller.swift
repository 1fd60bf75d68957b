import CairnBSON
import CairnBase
import CairnProtocol
import CairnScheduling

/// Gets a router's requests to the groups' leaders and their answers back.
///
/// It finds leaders, repeats what is safe to repeat, and gives up at the deadline, so no command has to. It also
/// numbers writes and their tries, which is what makes a repetition safe.
///
/// - Note: not `Sendable`; it lives on its router's loop.
package final class GroupCaller {
    fileprivate let gateway: any GroupGateway
    let clock: any Scheduler
    let options: RouterOptions
    let random: () -> UInt64
    private(set) var layout: ClusterLayout
    fileprivate var leaders: LeaderHints
    fileprivate var installations = Installations()
    private var sessions = SessionPool()
    /// The numbers of tries to come are above this one.
    private var attemptFloor: UInt64 = 0
    private var lastToken: UInt64
    var level = Level.first
    /// Brings ``level`` up to date, for an owner that is not told when it rises.
    package var askForLevel: (() async -> Void)?
    /// The newest version that groups or clients have named.
    private(set) var time = Version(1)
    /// Apart from ``time``, which this router's wall clock must not move.
    private var births = VersionClock()
    /// See ``settles(at:)``.
    var hasAwaitedLevel = false
    /// No version up to this one was too far ahead when the clock was last read.
    private var plausible = Version.zero

    init(
        layout: ClusterLayout, gateway: any GroupGateway, clock: any Scheduler, options: RouterOptions,
        random: @escaping () -> UInt64
    ) {
        self.gateway = gateway
        self.clock = clock
        self.options = options
        self.random = random
        self.layout = layout
        leaders = LeaderHints(layout: layout)
        lastToken = random()
    }

    // MARK: - Leaders

    /// The node that the router is part of; nil for a client's.
    var ownNode: NodeID? { gateway.ownNode }

    func adopt(_ layout: ClusterLayout) {
        guard layout.version > self.layout.version else { return }
        self.layout = layout
        leaders.adopt(layout)
        gateway.adopt(layout)
    }

    /// The node that would be asked for the group now; nil when there is no such group.
    func leader(of group: GroupID) -> NodeID? { gateway.leader(of: group) ?? leaders.node(leading: group) }

    // MARK: - Time

    /// The version of the present moment, by the wall clock.
    var wallVersion: Version { VersionClock.version(milliseconds: UInt64(clamping: clock.wallMilliseconds)) }

    /// Half of what groups allow, so that they take whatever a router passes on.
    private static let aheadMillisecondsMax = VersionClock().driftMillisecondsMax / 2

    /// - Returns: false, and takes nothing in, when the version is too far ahead: one broken clock must not move all.
    @discardableResult
    func hear(_ version: Version) -> Bool {
        guard version > time else { return true }
        if version > plausible {
            let wall = UInt64(clamping: clock.wallMilliseconds)
            plausible = VersionClock.version(milliseconds: wall + Self.aheadMillisecondsMax)
            guard version <= plausible else { return false }
        }
        time = version
        return true
    }

    /// As ``hear(_:)``, but judged by the wall clock of the node that names the version, if it has told that.
    func hear(_ version: Version, atWallMilliseconds wall: Int64?) -> Bool {
        guard let wall else { return hear(version) }
        if VersionClock.milliseconds(of: version) <= UInt64(clamping: wall) + Self.aheadMillisecondsMax {
            time = max(time, version)
        }
        return version <= time
    }

    /// The first of `count` births, which come after all that this router has given out or heard of.
    func reserveBirths(_ count: Int) -> Birth {
        births.advance(to: time)
        return births.reserveBirths(count, nowMilliseconds: UInt64(clamping: clock.wallMilliseconds))
    }

    // MARK: - Numbers

    /// A stamp for a write whose client gave none; every one taken is given back.
    func takeSession() -> SessionStamp { sessions.take(random: random) }

    func giveBack(_ stamp: SessionStamp) { sessions.giveBack(stamp) }

    /// A number for a try of a numbered write. It is above all that this caller has given out or was told of, so that a
    /// client's next statement does not yield to the one before it. Chance tells it from the numbers of other routers.
    func nextAttempt() -> UInt64 {
        let (next, isOver) = attemptFloor.addingReportingOverflow(Self.attemptStep)
        if !isOver { attemptFloor = next }
        return attemptFloor | random() % Self.attemptStep
    }

    /// Makes the next try's number higher than one that a group has named.
    func outbid(_ attempt: UInt64) { attemptFloor = max(attemptFloor, attempt / Self.attemptStep * Self.attemptStep) }

    private static let attemptStep: UInt64 = 1 << 24

    /// A number that no other read has, of this router or of another.
    func makeToken() -> UInt64 {
        lastToken &+= 1
        return lastToken
    }

    // MARK: - Asking

    /// Asks several groups at once and waits for all of them; results are in the order of the requests.
    ///
    /// When the command is cancelled meanwhile, reads are not waited for: their results are error 11601, and the groups
    /// are told to end them. Writes are waited for, because what becomes of them is not for the router to say; except
    /// for those that look at many documents (``GroupCall/endsWithCommand``).
    func ask(_ calls: [GroupCall], _ context: CommandContext) async -> [GroupResult] {
        await askNoting(calls, context).map(\.result)
    }

    /// As ``ask(_:_:)``, and says which node each answer came from.
    func askNoting(_ calls: [GroupCall], _ context: CommandContext) async -> [(result: GroupResult, node: NodeID)] {
        if let transaction = context.transaction { return await ask(calls, in: transaction, context) }
        let answers = Answers(count: calls.count, isInterruptible: calls.allSatisfy(\.isInterruptible))
        var attempts: [Attempt] = []
        attempts.reserveCapacity(calls.count)
        for (index, call) in calls.enumerated() {
            let attempt = Attempt(caller: self, call: call, deadline: context.deadline) { result, node in
                answers.set(index, result, node)
            }
            attempts.append(attempt)
            attempt.start()
        }
        let unanswered = await answers.wait()
        for index in unanswered { attempts[index].abandon() }
        let all = answers.all
        if let time = context.operationTime {
            for (answer, call) in zip(all, calls) { time.note(answer.result, to: call.request) }
        }
        return all
    }

    /// Asks one group and waits for its answer.
    func ask(_ call: GroupCall, _ context: CommandContext) async -> GroupResult {
        if let transaction = context.transaction { return await ask([call], in: transaction, context)[0].result }
        let awaited = Awaited<GroupResult>()
        let attempt = Attempt(caller: self, call: call, deadline: context.deadline) { result, _ in
            awaited.set(result)
        }
        attempt.start()
        if let result = await awaited.result(isInterruptible: call.isInterruptible) {
            context.operationTime?.note(result, to: call.request)
            return result
        }
        attempt.abandon()
        return .failure(.error(.interruption))
    }

    /// Asks one group and calls back, perhaps before this returns.
    func start(_ call: GroupCall, _ context: CommandContext, completion: @escaping (GroupResult) -> Void) {
        Attempt(caller: self, call: call, deadline: context.deadline) { result, _ in completion(result) }
            .start()
    }

    /// As ``start(_:_:completion:)``, and says which node the answer came from.
    ///
    /// - Returns: a function that interrupts the request; nil when the request has ended already.
    func startNoting(
        _ call: GroupCall, _ context: CommandContext, completion: @escaping (GroupResult, NodeID) -> Void
    ) -> (() -> Void)? {
        let attempt = Attempt(caller: self, call: call, deadline: context.deadline, completion: completion)
        attempt.start()
        return attempt.isFinished ? nil : attempt.giveUp
    }

    /// Asks without waiting for the answer, for what is only a courtesy (closing cursors).
    func tell(_ call: GroupCall) {
        let deadline = clock.nanoseconds + options.commandNanoseconds
        Attempt(caller: self, call: call, deadline: deadline) { _, _ in }.start()
    }

    /// Puts one request that is for nodes to some others than the router's own.
    ///
    /// - Returns: for each the body of its reply, which is empty if it has refused; nil if it has not answered.
    package func ask(nodes: [NodeID], _ request: GroupRequest, within nanoseconds: UInt64) async -> [Document?] {
        let context = CommandContext(deadline: clock.nanoseconds + nanoseconds)
        return await ask(nodes.map { GroupCall(.meta, request, at: $0) }, context).map { result in
            if case .failure(.error) = result { Document() } else { try? result.get().body }
        }
    }

    /// Puts requests that are for nodes, and not for groups, to all nodes but the router's own.
    ///
    /// - Parameter purpose: what they are to do, for messages.
    /// - Throws: code 6 when one has not answered; the others have had all requests then.
    package func askOtherNodes(_ requests: [GroupRequest], to purpose: String) async throws(QueryError) {
        var nodes = layout.nodes.filter { $0.id != ownNode && $0.state != .lost && !$0.isAwaited }.map(\.id)
        guard !nodes.isEmpty else { return }
        try await require(.safeguards, for: "requests to \(purpose) on other nodes")
        var silent: [NodeID] = []
        for request in requests {
            let results = await ask(nodes.map { GroupCall(.meta, request, at: $0) }, ownStep)
            silent += zip(nodes, results).filter { (try? $1.get()) == nil }.map(\.0)
            nodes.removeAll(where: silent.contains)
        }
        guard !silent.isEmpty else { return }
        let names = silent.map { "node \($0.rawValue)" }.joined(separator: ", ")
        throw QueryError(.hostUnreachable, "no answer from \(names) when asked to \(purpose); all others have done it")
    }

    /// Tells a replica that nobody will ask for the rest of a cursor.
    func close(cursor: Int64, of group: GroupID, at node: NodeID) {
        let request = GroupRequest(.killCursors, collection: .system, body: KillCursorsBody(cursors: [cursor]).document)
        tell(GroupCall(group, request, at: node))
    }
}

/// The retry state of one request: which node to ask, what to do about a refusal, when to give up.
private final class Attempt {
    private let caller: GroupCaller
    private let call: GroupCall
    private let deadline: UInt64
    private let completion: (GroupResult, NodeID) -> Void
    private var backoff: UInt64
    /// When to give up a group that does not answer, even if the command may go on for ever; nil while it does.
    private var retryDeadline: UInt64?
    /// When the group first refused the request because its queue or memory was full.
    private var backpressureBegan: UInt64?
    private var askedAt: UInt64 = 0
    /// Descriptors sent on behalf of this request; a group that asks for more than a few is at odds with itself.
    private var installations = 0
    /// Whether the request has waited for the descriptor that another request was installing. If that failed, this one
    /// sends the descriptor itself, and so learns the reason.
    private var hasWaitedForInstallation = false
    /// Refusals in a row that named another leader: believed without a pause, but not for ever.
    private var redirections = 0
    /// The node asked last.
    private var asked = NodeID(rawValue: 0)
    /// Whether nobody waits for the answer any more.
    private var isAbandoned = false
    private(set) var isFinished = false
    /// Names the read at the group, so that it can be interrupted.
    private var token: UInt64?
    /// Set for a write of which an earlier copy may still be on its way.
    private var repetition: Repetition?
    /// Why each node that was asked has not helped, the last time.
    private var refusals: [NodeID: String] = [:]

    /// A write outlives its client, so one without a deadline needs an end of its own.
    private static let backpressureNanosecondsMax: UInt64 = 600_000_000_000
    /// Lets the backoff of a 16 MiB request grow to about a second, in which a group writes less than it has waiting.
    private static let backoffNanosecondsPerByte: UInt64 = 50

    init(caller: GroupCaller, call: GroupCall, deadline: UInt64, completion: @escaping (GroupResult, NodeID) -> Void) {
        self.caller = caller
        self.call = call
        self.deadline = deadline
        self.completion = completion
        backoff = caller.options.retryPauseNanoseconds
    }

    /// Has the group end what it does for this request, and asks nobody any more.
    func abandon() {
        isAbandoned = true
        guard let token else { return }
        caller.tell(
            GroupCall(
                call.group,
                GroupRequest(.interrupt, collection: .system, body: InterruptBody(token: token).document),
                at: asked))
    }

    /// Abandons the request, and completes it with error 11601.
    func giveUp() {
        guard !isFinished, !isAbandoned else { return }
        abandon()
        finish(.failure(.error(.interruption)))
    }

    func start() {
        guard !isAbandoned else { return }
        let group = call.group
        guard let node = call.node ?? caller.leader(of: group) else {
            return finish(.failure(.error(QueryError(.shardNotFound, "there is no group \(group.rawValue)"))))
        }
        asked = node
        send(to: node)
    }

    private func send(to node: NodeID) {
        if call.isInterruptible, token == nil { token = caller.makeToken() }
        let now = caller.clock.nanoseconds
        guard now < deadline else {
            let reason = "the command ran out of time at its step '\(call.request.operation)'"
            return finish(refusals.isEmpty ? .failure(.unavailable(reason)) : unavailable(reason))
        }
        asked = node
        askedAt = now
        var request = call.request
        request.token = token
        if let repetition { request.body = repetition.marking(request.body) }
        request.time = caller.time
        if deadline != .max {
            // A little less than there is, so that a group's word that the time is over comes before nobody waits for
            // it.
            let milliseconds = (deadline - now) / 1_000_000
            request.budgetMilliseconds = UInt32(clamping: milliseconds - min(milliseconds / 10, 500) + 1)
        }
        caller.gateway.call(request, to: call.group, at: node, deadline: deadline) { result in
            self.receive(result, from: node)
        }
    }

    private func finish(_ result: GroupResult) {
        isFinished = true
        completion(result, asked)
    }

    private func receive(_ result: GroupResult, from node: NodeID) {
        if isAbandoned {
            // The answer overtook the interruption. Nobody will ask for the rest.
            if case .success(let reply) = result, reply.openCursor != 0 {
                caller.close(cursor: reply.openCursor, of: call.group, at: node)
            }
            return
        }
        if case .success(let reply) = result { caller.hear(reply.time) }
        // A read of several groups has other ways to go.
        if case .failure(let failure) = result, failure.isCrowded, call.request.groups.isEmpty {
            return retryAfterBackpressure(result)
        }
        if call.node != nil { return finish(result) }
        switch result {
        case .success:
            caller.leaders.note(leader: node, of: call.group)
            finish(result)
        case .failure(.notLeader(let hint)):
            notLeader(node, hint: hint)
        case .failure(.unavailable(let reason)):
            // The request may have been carried out. A cursor moves with each getMore, so that one cannot be repeated.
            guard call.request.isRepeatable else { return finish(result) }
            noteUnknownOutcome()
            refusals[node] = reason
            caller.leaders.doubt(node, of: call.group)
            retry(unavailable(reason))
        case .failure(.needsDescriptor):
            install(at: node, result)
        case .failure(.staleEpoch), .failure(.droppedCollection), .failure(.claimLost), .failure(.error):
            finish(result)
        }
    }

    /// A replica that works off a queue is not lost, so it is waited for far longer. It has done nothing of the
    /// request, so even a `getMore` may be repeated. Each try sends the whole request again, so a long request is tried
    /// less often.
    private func retryAfterBackpressure(_ result: GroupResult) {
        let now = caller.clock.nanoseconds
        let since = backpressureBegan ?? now
        guard now - since < Self.backpressureNanosecondsMax else { return finish(result) }
        (backpressureBegan, retryDeadline) = (since, nil)
        retry(result, extraBackoff: UInt64(call.request.encodedBytesMax) * Self.backoffNanosecondsPerByte)
    }

    private func noteUnknownOutcome() {
        let operation = call.request.operation
        guard operation.isWrite, operation.isStatement, call.request.transaction == nil else { return }
        repetition?.number += 1
        if repetition == nil { repetition = Repetition(sender: caller.makeToken()) }
    }

    private func notLeader(_ node: NodeID, hint: NodeID?) {
        let group = call.group
        refusals[node] = hint.map { "takes node \($0.rawValue) for the leader" } ?? "knows of no leader"
        if let hint, hint != node, redirections < 3 {
            redirections += 1
            caller.leaders.note(leader: hint, of: group)
            return send(to: hint)
        }
        caller.leaders.doubt(node, of: group)
        retry(unavailable("group \(group.rawValue) has no leader that could be found"))
    }

    /// The last refusal alone is a matter of chance. All of them tell a cut network from an election that fails.
    private func unavailable(_ reason: String) -> GroupResult {
        let answers = refusals.sorted { $0.key < $1.key }.map { "node \($0.key.rawValue): \($0.value)" }
        return .failure(
            .unavailable("\(reason) (asked for group \(call.group.rawValue): \(answers.joined(separator: "; ")))"))
    }

    /// Asks again after the backoff, or ends with `result` when the time is up.
    ///
    /// - Parameter extraBackoff: nanoseconds by which the backoff may grow beyond the usual.
    private func retry(_ result: @autoclosure () -> GroupResult, extraBackoff: UInt64 = 0) {
        redirections = 0
        let now = caller.clock.nanoseconds
        // A node that was lost after it had worked for longer than that is no reason to give up at once.
        if now - askedAt > caller.options.commandNanoseconds { retryDeadline = nil }
        let end = retryDeadline ?? now + caller.options.commandNanoseconds
        retryDeadline = end
        guard now + backoff < min(deadline, end) else { return finish(result()) }
        // Jitter keeps routers that lost the same leader from asking in step.
        let wait = backoff / 2 + caller.random() % (backoff / 2 + 1)
        backoff = min(backoff * 2, caller.options.retryPauseNanosecondsMax + extraBackoff)
        caller.clock.schedule(afterNanoseconds: wait) { self.start() }
    }

    private func install(at node: NodeID, _ result: GroupResult) {
        guard let descriptor = call.descriptor, installations < 5 else { return finish(result) }
        let group = call.group
        if !hasWaitedForInstallation, caller.installations.wait(for: descriptor, in: group, deadline: deadline, start) {
            hasWaitedForInstallation = true
            return
        }
        installations += 1
        let (request, isFirst) = caller.installations.begin(descriptor, in: group, deadline: deadline)
        Attempt(caller: caller, call: GroupCall(group, request), deadline: deadline) { [self] answer, _ in
            let waiting = isFirst ? caller.installations.end(descriptor, in: group) : []
            switch answer {
            case .success: start()
            // A seal that a group refuses is taken back in the catalog.
            case .failure(.error(let error)) where error.code == .conflictingOperationInProgress:
                finish(.failure(.staleEpoch(current: descriptor.epoch)))
            case .failure: finish(answer)
            }
            caller.clock.forEachYielding(waiting) { $0() }
        }.start()
    }
}

extension GroupRequest {
    /// Whether it may be sent again when it is unknown whether the first was carried out.
    fileprivate var isRepeatable: Bool {
        switch operation {
        case .insert, .update, .delete, .findAndModify: session != nil
        case .getMore: false
        default: true
        }
    }
}
