import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnQuery
import CairnRouter
import CairnScheduling
import CairnSecurity

// A client's cursors and sessions are known to all connections of the node, on whichever loop they are.
extension NodeLoop {
    /// Carries out a command on the groups' data. One about a cursor goes to the loop that has it, which the cursor's
    /// id names.
    func route(_ command: ClientCommand) async -> Document {
        if siblings.count > 1 {
            // A session's connections may be on any loops, and its transaction is on one. So are its cursors then.
            // A retryable write goes there too while the transaction is open, because it ends that.
            if let session = command.session {
                let home = siblings[Int(session.sessionLow % UInt64(siblings.count))]
                if command.body["autocommit"] != nil || command.sessionID.map(home.openSessions.contains) == true {
                    return home === self ? await runHere(command) : await carryOut(command, on: home)
                }
            }
            switch command.name {
            case "getMore":
                if let id = command.body["getMore"]?.int64Exactly, let owner = owner(ofCursor: id), owner !== self {
                    return await carryOut(command, on: owner)
                }
            case "killCursors":
                if let reply = await killCursors(command) { return reply }
            default: break
            }
        }
        return await runHere(command)
    }

    /// The two routers tell each other their times, as if they were one.
    private func carryOut(_ command: ClientCommand, on other: NodeLoop) async -> Document {
        await other.exchange(time: router?.time)
        let reply = await other.carryOut(command)
        exchange(time: await other.exchange(time: nil))
        return reply
    }

    @discardableResult
    private func exchange(time: Version?) -> Version? {
        if let time { router?.hear(Timestamp(time)) }
        return router?.time
    }

    private func runHere(_ command: ClientCommand) async -> Document {
        // Only clients have cursors, which any of their connections may ask for.
        router?.numberCursors(ofPlace: index)
        guard let router else { return Router.errorReply(QueryError(.shutdownInProgress, "the node is starting")) }
        return await router.run(command)
    }

    /// Carries out a command that came to another loop of the node.
    nonisolated private func carryOut(_ command: ClientCommand) async -> Document {
        await withTaskExecutorPreference(tasks) { await runHere(command) }
    }

    private func owner(ofCursor id: Int64) -> NodeLoop? {
        let place = Router.place(ofCursor: id)
        return place < siblings.count ? siblings[place] : nil
    }

    /// `killCursors`, by each loop for its own cursors.
    ///
    /// - Returns: nil when this loop has all of them, or the command is not right, which the router then says.
    private func killCursors(_ command: ClientCommand) async -> Document? {
        let ids = (command.body["cursors"]?.asArray ?? []).map { $0.asInt64Exactly }
        var shares: [Int: [Value]] = [:]
        for id in ids {
            guard let id else { return nil }
            // Of an id that no loop gives out nobody knows anything, this loop included.
            shares[owner(ofCursor: id)?.index ?? index, default: []].append(.int64(id))
        }
        guard shares.contains(where: { $0.key != index }) else { return nil }
        var killed: [Value] = []
        var unknown: [Value] = []
        for (place, share) in shares.sorted(by: { $0.key < $1.key }) {
            var part = command
            part.body.set("cursors", .array(BSONArray(share)))
            let reply = await siblings[place].carryOut(part)
            guard reply["ok"]?.isTruthy == true else { return reply }
            killed += reply["cursorsKilled"]?.asArray ?? []
            unknown += reply["cursorsNotFound"]?.asArray ?? []
        }
        return [
            "cursorsKilled": .array(BSONArray(killed)), "cursorsNotFound": .array(BSONArray(unknown)),
            "cursorsAlive": [], "cursorsUnknown": [], "ok": 1.0,
        ]
    }

    /// Closes the cursor of a reply that nobody is there to take.
    func closeCursor(in reply: Document, of request: ClientRequest) async {
        guard let cursor = reply["cursor"]?.asDocument, let id = cursor["id"]?.int64Exactly, id != 0,
            let namespace = cursor["ns"]?.stringValue
        else { return }
        await closeCursor(id, of: String(namespace.dropFirst(request.database.count + 1)), in: request.database)
    }

    func closeCursor(_ id: Int64, of collection: String, in database: String) async {
        let body: Document = [
            "killCursors": .string(BSONString(collection)), "cursors": [.int64(id)],
            "$db": .string(BSONString(database)),
        ]
        _ = await route(ClientCommand(name: "killCursors", database: database, body: body))
    }

    // MARK: Sessions

    /// Notes that a command uses its session, here and, once in a while, on the other loops: cursors live as long as
    /// their sessions.
    func noteSession(of command: Document, by user: Name?) {
        guard let (session, isNews) = sessions.recentSessions.note(command, by: user, now: clock.wallMilliseconds)
        else { return }
        router?.noteUse(ofSession: session)
        guard isNews, siblings.count > 1 else { return }
        let id = Binary(Array(session.data), subtype: session.subtype)
        for loop in siblings where loop !== self { loop.onLoop { $0.noteUse(ofSessions: [id], by: user) } }
    }

    /// Takes in that sessions were used, on this loop or on another.
    func noteUse(ofSessions ids: [Binary], by user: Name?) {
        for id in ids {
            sessions.recentSessions.refresh(id, by: user, now: clock.wallMilliseconds)
            router?.noteUse(ofSession: id)
        }
    }

    /// Clients have ended sessions: what is open or runs in them on this node ends too.
    ///
    /// - Parameter connection: the one that asked for it, whose command goes on.
    func endSessionsOfNode(_ selection: SessionSelection, besides connection: ConnectionID? = nil) async {
        for (number, share) in selection.shares.enumerated() {
            if number > 0 { await clock.yield() }
            for loop in siblings { await loop.endSessions(share, besides: connection) }
        }
    }

    /// The same for a request of another node or of a router.
    func endSessionsOfNode(askedBy request: GroupRequest, then answer: @escaping @Sendable () -> Void) {
        Task.immediate(executorPreference: tasks) {
            await endSessionsOfNode(await WorkerPools.offload { SessionSelection(request) })
            answer()
        }
    }

    private func endSessions(_ selection: SessionSelection, besides connection: ConnectionID?) async {
        let (ids, isMeant) = (selection.ids, selection.includes)
        sessions.recentSessions.end(ids, where: isMeant)
        router?.abortTransactions(ofSessions: ids, where: isMeant)
        let ended = ids.map(Set.init)
        for other in sessions.connections.values where other.id != connection && isMeant(other.login.account?.name) {
            guard let session = other.current?.request.body["lsid"]?.asDocument?["id"]?.asBinary else { continue }
            if ended?.contains(session) ?? true { interrupt(other) }
        }
        await router?.closeCursorsInTurns(ofSessions: ids) { isMeant($0?.name) }
    }

    /// The sessions that were used on the node and that this loop tells of, so that each is told of once.
    func sessionDocuments() async -> [Document] {
        let (recent, now, loops) = (sessions.recentSessions, clock.wallMilliseconds, max(siblings.count, 1))
        return await WorkerPools.offload { [index] in
            recent.documents(now: now) { Int($0.data.last ?? 0) % loops == index }
        }
    }
}
