import CairnBSON
import CairnBase
import CairnControl
import CairnProtocol
import CairnRouter
import CairnScheduling

// What is done to all event loops of a node, or to whichever of them has a group.
extension [NodeLoop] {
    /// Gives each loop its router. They call each other, so none is used before all have one.
    func start(makeGateway: @Sendable (isolated NodeLoop) -> any GroupGateway) async {
        for loop in self { await loop.start(siblings: self, makeGateway: makeGateway) }
        await self[0].watchUsers()
    }

    /// Runs `work` on one loop after the other, and returns the results in their order.
    @discardableResult
    func onEach<Result: Sendable>(_ work: @Sendable (isolated NodeLoop) async -> Result) async -> [Result] {
        var results: [Result] = []
        for loop in self { results.append(await work(loop)) }
        return results
    }

    /// The lists that `work` returns on each loop, joined.
    func collect<Item: Sendable>(_ work: @Sendable (isolated NodeLoop) async -> [Item]) async -> [Item] {
        await onEach(work).flatMap { $0 }
    }

    /// The loop on which the node's replica of a group lives.
    func home(of group: GroupID) -> NodeLoop { self[Int(group.rawValue) % count] }

    /// Carries out a request to a group that came as bytes.
    ///
    /// `answer` is called once, on some loop of the node or where this was called.
    func call(
        _ bytes: ArraySlice<UInt8>, group: GroupID, by principal: Principal,
        answer: @escaping @Sendable (GroupAnswer) -> Void
    ) {
        let request: GroupRequest
        do throws(ProtocolError) { request = try GroupRequest(decoding: bytes) } catch {
            return answer(.failure(.error(QueryError(.failedToParse, "the request cannot be read: \(error)"))))
        }
        do throws(QueryError) { try principal.admit(request.operation) } catch {
            return answer(.failure(.error(error)))
        }
        if SessionSelection.isAsked(by: request) {
            return home(of: group).spawn { loop in
                await loop.dispatcher.sessions.end(await WorkerPools.offload { SessionSelection(request) })
                answer(.reply(GroupReply()))
            }
        }
        if request.operation == .overview {
            return self[0].spawn { [self] _ in
                answer(.reply(GroupReply(body: await NodeOverview.answer(request.body, on: self))))
            }
        }
        home(of: group).onLoop {
            $0.replicas.execute(request, in: group) { result in
                switch result {
                case .success(let reply): answer(.reply(reply))
                case .failure(let failure): answer(.failure(failure))
                }
            }
        }
    }

    /// Has the cluster require the protections that all its nodes have, without waiting for the next second.
    func settleRequirements() async { await self[0].perform { await $0.member?.runtime.reviewRequirements() } }

    // MARK: - Shutting down

    /// Tells drivers to go elsewhere, and serves them for up to a second more. What they send before they have acted on
    /// the news would meet a closed connection otherwise, and not every write is tried again.
    func quiesce() async {
        let shared = self[0].shared
        shared.topology.change(on: self) { $0.isShuttingDown = true }
        for _ in 0..<100 where shared.connectionCount.open > 0 { try? await Task.sleep(for: .milliseconds(10)) }
    }

    /// Hands leaderships over for up to five seconds: a majority elsewhere takes them, if there is one.
    func drainReplicas() async { await poll(every: .milliseconds(50)) { $0.replicas.drain() } }

    /// Takes no more requests, and waits about a second at most until the replies to those under way have left.
    func drainClients() async { await poll(every: .milliseconds(10)) { $0.endConnections() } }

    private func poll(every interval: Duration, until isDone: @Sendable (isolated NodeLoop) async -> Bool) async {
        for _ in 0..<100 {
            guard await onEach(isDone).contains(false) else { return }
            try? await Task.sleep(for: interval)
        }
    }
}
