import CairnBSON
import CairnRouter
import CairnScheduling
import CairnSecurity

/// The clients' logical sessions as one event loop knows them. Every loop of the node hears of a session's use and of
/// its end, because any of them may have its cursors, which live as long as it does.
final class LogicalSessions {
    private let router: Router
    private let connections: ClientConnections
    private let clock: LoopClock
    private let loops: [NodeLoop]
    private let index: Int
    private var recent = RecentSessions()

    init(_ router: Router, _ connections: ClientConnections, _ clock: LoopClock, loops: [NodeLoop], index: Int) {
        (self.router, self.connections, self.clock, self.loops, self.index) = (router, connections, clock, loops, index)
    }

    /// Notes that a command uses its session: here, and once in a while on the other loops.
    func noteUse(by command: Document, of user: Name?) {
        guard let (session, isNews) = recent.note(command, by: user, now: clock.wallMilliseconds) else { return }
        router.noteUse(ofSession: session)
        guard isNews, loops.count > 1 else { return }
        let id = Binary(Array(session.data), subtype: session.subtype)
        for loop in loops where loop.index != index { loop.onLoop { $0.dispatcher.sessions.refreshHere([id], user) } }
    }

    /// Keeps sessions alive on all loops.
    func refresh(_ ids: [Binary], by user: Name?) async {
        await forEachBatch(of: SessionSelection(ids: ids, of: nil)) { batch, loop in
            loop.dispatcher.sessions.refreshHere(batch.ids ?? [], user)
        }
    }

    /// Ends sessions on all loops, with their transactions, cursors and operations.
    ///
    /// - Parameter connection: the one that asks for it, whose command goes on.
    func end(_ selection: SessionSelection, besides connection: ConnectionID? = nil) async {
        await forEachBatch(of: selection) { batch, loop in
            await loop.dispatcher.sessions.endHere(batch, besides: connection)
        }
    }

    private func forEachBatch(
        of selection: SessionSelection, _ work: @Sendable (SessionSelection, isolated NodeLoop) async -> Void
    ) async {
        for (number, batch) in selection.batches.enumerated() {
            if number > 0 { await clock.yield() }
            for loop in loops { await work(batch, loop) }
        }
    }

    private func refreshHere(_ ids: [Binary], _ user: Name?) {
        for id in ids {
            recent.refresh(id, by: user, now: clock.wallMilliseconds)
            router.noteUse(ofSession: id)
        }
    }

    private func endHere(_ selection: SessionSelection, besides connection: ConnectionID?) async {
        let (ids, isMeant) = (selection.ids, selection.includes)
        recent.end(ids, where: isMeant)
        router.transactions.abort(ofSessions: ids, where: isMeant)
        let ended = ids.map(Set.init)
        for other in connections.all where other.id != connection && isMeant(other.login.account?.name) {
            guard let session = other.current?.request.body["lsid"]?.asDocument?["id"]?.asBinary else { continue }
            if ended?.contains(session) ?? true { other.interrupt() }
        }
        await router.cursors.close(ofSessions: ids) { isMeant($0?.name) }
    }

    /// This loop's part of `$listLocalSessions`. The loops divide the ids among them, so that each is listed once.
    func documents() async -> [Document] {
        await WorkerPools.offload { [recent, index, now = clock.wallMilliseconds, count = loops.count] in
            recent.documents(now: now) { Int($0.data.last ?? 0) % count == index }
        }
    }
}
