import CairnBSON
import CairnScheduling
import CairnWire
import NIOCore

// Several answers to one request ("exhaust", OP_MSG's `exhaustAllowed` and `moreToCome`): a `hello` that is kept informed, and a
// `getMore` whose client takes all batches of a cursor without asking for each.
extension NodeLoop {
    /// Answers a request, and goes on to answer it until the connection ends, or an answer is the last one.
    ///
    /// - Parameters:
    ///   - first: the answer to the request itself.
    ///   - reserved: bytes that were counted for it beforehand; 0 once they are not any more.
    func stream(
        _ first: Document, to request: ClientRequest, on connection: ClientConnection, reserved: inout Int
    ) async {
        var request = request
        var reply = first
        var responseTo = request.envelope.requestID
        while sessions.connections[connection.id] != nil {
            let number = sessions.nextRequestID()
            // A client that does not read gets no more than it has room for.
            let following = request.following(reply)
            let next = connection.isWritable ? following : nil
            if next == nil, following?.streamedCursor != nil { connection.pausedStream = following }
            let appendix = times(for: reply)
            if reply.byteCount > LargeMessages.byteCount {
                let size = Self.bytesToMake(reply)
                noteLongAnswer(of: size, to: request)
                if reserved > 0 {
                    // Who has room already must not stand in line for it again with the answer in hand.
                    shared.connectionCount.unsent.add(size - reserved)
                    reserved = 0
                } else {
                    await roomForAnswer(of: size)
                }
                defer { shared.connectionCount.unsent.add(-size) }
                if sessions.connections[connection.id] == nil { break }
                let pieces = await WorkerPools.offload {
                    [envelope = request.envelope, reply, responseTo, isMoreToCome = next != nil] in
                    LongAnswers.pieces(
                        of: envelope.encodeInParts(
                            reply, appendix: appendix, requestID: number, responseTo: responseTo,
                            isMoreToCome: isMoreToCome))
                }
                if sessions.connections[connection.id] == nil { break }
                write(pieces, to: connection)
            } else {
                let bytes = request.envelope.encode(
                    reply, appendix: appendix, requestID: number, responseTo: responseTo, isMoreToCome: next != nil)
                write(bytes, to: connection)
            }
            guard let next else { return }
            responseTo = number
            request = next
            if request.isForNews,
                (request.body["maxAwaitTimeMS"]?.int64Exactly ?? 0) < Self.newsPauseMilliseconds
            {
                await pause(milliseconds: Self.newsPauseMilliseconds, on: connection)
            }
            // Batches that the router has at hand wait for nothing.
            if clock.isSliceSpent { await clock.yield() }
            guard let answer = await run(request, on: connection) else {
                connection.channel.close(promise: nil)
                return
            }
            reply = answer
        }
        await closeStreamedCursor(of: request)
    }

    /// Nobody else can go on with a cursor whose batches were under way.
    private func closeStreamedCursor(of request: ClientRequest) async {
        guard let cursor = request.streamedCursor else { return }
        await closeCursor(cursor, of: request.body["collection"]?.stringValue ?? "", in: request.database)
    }

    /// The client has gone.
    func endPausedStream(of connection: ClientConnection) {
        guard let request = connection.pausedStream else { return }
        connection.pausedStream = nil
        Task.immediate(executorPreference: tasks) { await self.closeStreamedCursor(of: request) }
    }

    /// The time between two answers to one `hello`, whatever the client asks for.
    private static let newsPauseMilliseconds: Int64 = 100
}

extension ClientRequest {
    /// Whether it is a `hello`, whose next answer is about what has changed since the last one.
    fileprivate var isForNews: Bool { ["hello", "isMaster", "ismaster"].contains(name) }

    /// The cursor of which the client takes all batches.
    fileprivate var streamedCursor: Int64? {
        name == "getMore" && envelope.allowsExhaust ? body["getMore"]?.int64Exactly : nil
    }

    /// The request that the server puts to itself after `reply`: the same; a `hello` with the topology that the client knows by then.
    ///
    /// - Returns: nil when the client did not ask for a stream, or `reply` ends it.
    func following(_ reply: Document) -> ClientRequest? {
        guard envelope.allowsExhaust, reply["ok"]?.isTruthy == true else { return nil }
        if streamedCursor != nil {
            guard let open = reply["cursor"]?.asDocument?["id"]?.int64Exactly, open != 0 else { return nil }
            return self
        }
        guard isForNews, body["topologyVersion"] != nil, let version = reply["topologyVersion"] else { return nil }
        var next = body
        next.set("topologyVersion", version)
        return ClientRequest(self, body: next)
    }
}
