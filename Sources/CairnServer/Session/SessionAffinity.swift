import CairnBSON
import CairnProtocol
import CairnRouter

/// Takes a routed command to the event loop whose router has its transaction or its cursor.
///
/// A driver sends the commands of a session over any of its connections, and those may be on any loops of the node.
final class SessionAffinity {
    private let router: Router
    private let loops: [NodeLoop]
    private let index: Int

    /// - Parameter index: the place in `loops` of the loop that `router` serves.
    init(_ router: Router, loops: [NodeLoop], index: Int) {
        (self.router, self.loops, self.index) = (router, loops, index)
        router.cursors.table.place = index
    }

    func run(_ command: ClientCommand) async -> Document {
        guard loops.count > 1 else { return await router.run(command) }
        if let home = homeOfTransaction(of: command) { return await run(command, on: home) }
        switch command.name {
        case "getMore":
            if let id = command.body["getMore"]?.int64Exactly { return await run(command, on: home(ofCursor: id)) }
        case "killCursors":
            if let reply = await killCursors(command) { return reply }
        default: break
        }
        return await router.run(command)
    }

    /// The loop of a session's transaction, and so of its cursors. A retryable write goes there too while the
    /// transaction is open, because it ends that.
    private func homeOfTransaction(of command: ClientCommand) -> Int? {
        guard let session = command.session else { return nil }
        let home = Int(session.sessionLow % UInt64(loops.count))
        return command.body["autocommit"] != nil || command.sessionID.map(loops[home].openSessions.contains) == true
            ? home : nil
    }

    /// This loop answers for an id that no loop gives out.
    private func home(ofCursor id: Int64) -> Int {
        let place = CursorTable.place(of: id)
        return place < loops.count ? place : index
    }

    private func run(_ command: ClientCommand, on home: Int) async -> Document {
        guard home != index else { return await router.run(command) }
        // The two routers tell each other their times, as if they were one.
        let (reply, time) = await loops[home].perform { [time = router.time] loop in
            loop.router.hear(Timestamp(time))
            return (await loop.router.run(command), loop.router.time)
        }
        router.hear(Timestamp(time))
        return reply
    }

    /// `killCursors`, by each loop for its own cursors.
    ///
    /// - Returns: nil when this loop has all of them, or the command is not right, which the router then says.
    private func killCursors(_ command: ClientCommand) async -> Document? {
        var idsByLoop: [Int: [Value]] = [:]
        for value in command.body["cursors"]?.asArray ?? [] {
            guard let id = value.asInt64Exactly else { return nil }
            idsByLoop[home(ofCursor: id), default: []].append(.int64(id))
        }
        guard idsByLoop.contains(where: { $0.key != index }) else { return nil }
        var killed: [Value] = []
        var unknown: [Value] = []
        for (home, ids) in idsByLoop.sorted(by: { $0.key < $1.key }) {
            var part = command
            part.body.set("cursors", .array(BSONArray(ids)))
            let reply = await run(part, on: home)
            guard reply["ok"]?.isTruthy == true else { return reply }
            killed += reply["cursorsKilled"]?.asArray ?? []
            unknown += reply["cursorsNotFound"]?.asArray ?? []
        }
        return [
            "cursorsKilled": .array(BSONArray(killed)), "cursorsNotFound": .array(BSONArray(unknown)),
            "cursorsAlive": [], "cursorsUnknown": [], "ok": 1.0,
        ]
    }

    // MARK: - Cursors whose client has gone

    /// Closes the cursor of a reply that nobody is there to read.
    func closeCursor(in reply: Document, of request: ClientRequest) async {
        guard let cursor = reply["cursor"]?.asDocument, let id = cursor["id"]?.int64Exactly, id != 0,
            let namespace = cursor["ns"]?.stringValue
        else { return }
        await closeCursor(id, of: String(namespace.dropFirst(request.database.count + 1)), in: request.database)
    }

    /// Closes an exhaust cursor. No other connection can go on with it, since batches that were under way are lost.
    func closeExhaustCursor(of request: ClientRequest) async {
        guard let id = request.exhaustCursor else { return }
        await closeCursor(id, of: request.body["collection"]?.stringValue ?? "", in: request.database)
    }

    private func closeCursor(_ id: Int64, of collection: String, in database: String) async {
        let body: Document = ["killCursors": .text(collection), "cursors": [.int64(id)], "$db": .text(database)]
        _ = await run(ClientCommand(name: "killCursors", database: database, body: body))
    }
}
