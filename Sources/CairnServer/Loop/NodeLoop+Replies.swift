import CairnBSON
import CairnRouter
import CairnScheduling
import CairnWire
import NIOCore

// From a parsed request to the bytes of its replies.
extension NodeLoop {
    /// The least time between two replies to one exhaust `hello`, whatever the client asks for.
    private static let helloIntervalMilliseconds: Int64 = 100

    /// Runs a request and writes its reply.
    ///
    /// - Parameter checked: what ``ClientRequest/check(as:)`` says, if it was asked before.
    func answer(
        _ request: ClientRequest, checked: Result<GenericArguments, QueryError>? = nil, on connection: ClientConnection
    ) async {
        defer { conclude(connection) }
        // It may have waited in the backlog for longer than its client.
        if connection.isClosed, request.envelope.expectsReply, request.command?.isWrite != true { return }
        connection.isKilled = false
        let now = NIODeadline.now()
        connection.current = ClientConnection.Operation(number: nextOperationNumber(), request: request, startedAt: now)
        var reply =
            if let byteCount = replyMemory.estimate(for: request) {
                await run(request, reserving: byteCount, since: now, on: connection)
            } else {
                await dispatcher.run(request, checked: checked, on: connection, node: self)
            }
        if let byteCount = reply.flatMap({ replyMemory.bytesToRunAgain(request, after: $0, on: connection) }) {
            reply = nil
            reply = await run(request, reserving: byteCount, since: now, on: connection)
        }
        guard let reply = reply.map(Self.withinMessage) else { return connection.abandon() }
        connections.traffic.note(reply, request.command?.specification.tally ?? .none)
        if connection.isClosed {
            await dispatcher.affinity.closeCursor(in: reply, of: request)
        } else if request.envelope.expectsReply {
            await stream(reply, to: request, on: connection)
        }
    }

    /// A number that no operation has on another loop of the node.
    private func nextOperationNumber() -> Int32 {
        let number = Int64(connections.nextRequestID()) * Int64(siblings.count) + Int64(index)
        return Int32(truncatingIfNeeded: number & Int64(Int32.max))
    }

    /// Runs a request once the memory for its reply is reserved, in what is left of its `maxTimeMS`.
    ///
    /// - Returns: nil also when the client has gone meanwhile.
    private func run(
        _ request: ClientRequest, reserving byteCount: Int, since start: NIODeadline, on connection: ClientConnection
    ) async -> Document? {
        // A value that is no time limit is refused when the request runs.
        let limit = min(request.body["maxTimeMS"]?.int64Exactly ?? 0, Int64(Int32.max))
        let deadline = limit > 0 ? start + .milliseconds(limit) : .distantFuture
        guard await replyMemory.reserve(byteCount, on: connection, until: deadline) else {
            return Router.errorReply(
                QueryError(.maxTimeMSExpired, "operation exceeded time limit while its answer waited for room"))
        }
        if connection.isClosed { return nil }
        guard limit > 0 else { return await dispatcher.run(request, on: connection, node: self) }
        var body = request.body
        body.set("maxTimeMS", .int64(max(1, (deadline - .now()).nanoseconds / 1_000_000)))
        return await dispatcher.run(ClientRequest(request, body: body), on: connection, node: self)
    }

    /// An error in the place of a reply at which a driver would break off its connection. No batch is that large.
    private static func withinMessage(_ reply: Document) -> Document {
        // The header and the cluster's time come on top.
        guard reply.byteCount > WireLimits.messageBytesMax - 1_024 else { return reply }
        return Router.errorReply(
            QueryError(
                .bsonObjectTooLarge,
                "the command has run, but its answer of \(reply.byteCount) bytes does not fit into a message"))
    }

    /// Writes the reply to a request. An exhaust request (`exhaustAllowed`) then runs again and again, until a reply is
    /// the last one or the connection ends: a `hello` that is kept informed, or a `getMore` for all batches.
    private func stream(_ first: Document, to request: ClientRequest, on connection: ClientConnection) async {
        var request = request
        var reply = first
        var responseTo = request.envelope.requestID
        while !connection.isClosed {
            let number = connections.nextRequestID()
            // Backpressure: the stream ends for a client that does not read, which then asks again.
            let following = request.following(reply)
            let next = connection.isWritable ? following : nil
            if next == nil, following?.exhaustCursor != nil { connection.pausedStream = following }
            let appendix = dispatcher.times(for: reply)
            if reply.byteCount > LargeMessages.byteCount {
                await replyMemory.reserve(toEncode: reply, to: request, on: connection)
                defer { replyMemory.release(connection) }
                if connection.isClosed { break }
                let pieces = await WorkerPools.offload {
                    [envelope = request.envelope, reply, responseTo, isMoreToCome = next != nil] in
                    LongAnswers.pieces(
                        of: envelope.encodeInParts(
                            reply, appendix: appendix, requestID: number, responseTo: responseTo,
                            isMoreToCome: isMoreToCome))
                }
                if connection.isClosed { break }
                write(pieces, to: connection)
            } else {
                let bytes = request.envelope.encode(
                    reply, appendix: appendix, requestID: number, responseTo: responseTo, isMoreToCome: next != nil)
                write(bytes, to: connection)
            }
            guard let next else { return }
            responseTo = number
            request = next
            if request.isHello, (request.body["maxAwaitTimeMS"]?.int64Exactly ?? 0) < Self.helloIntervalMilliseconds {
                await connection.sleep(milliseconds: Self.helloIntervalMilliseconds)
            }
            // Batches that the router has at hand wait for nothing.
            if clock.isSliceSpent { await clock.yield() }
            guard let answer = await dispatcher.run(request, on: connection, node: self) else {
                return connection.channel.close(promise: nil)
            }
            reply = answer
        }
        await dispatcher.affinity.closeExhaustCursor(of: request)
    }

    /// Writes a reply. Those of one loop iteration leave in one system call at its end, or as soon as they are worth
    /// one: a client that waited for the end would have nothing to do, and nothing to ask, meanwhile.
    func write(_ bytes: [UInt8], to connection: ClientConnection) {
        guard bytes.count <= LargeMessages.byteCount else {
            return write(LongAnswers.pieces(of: [bytes[...]]), to: connection)
        }
        connections.traffic.bytesOut += bytes.count
        let isFirst = connection.outgoing.readableBytes == 0
        connection.append(bytes)
        if connection.outgoing.readableBytes >= ClientConnection.bytesAtOnce {
            connection.flush()
            if !connection.isWritable { replyMemory.noteBuffer(of: connection) }
        } else if isFirst, !connection.isReceiving {
            connections.flushAtEndOfIteration(connection)
        }
    }

    /// Writes a large reply, which is in pieces already.
    func write(_ pieces: [ByteBuffer], to connection: ClientConnection) {
        connections.traffic.bytesOut += pieces.reduce(0) { $0 + $1.readableBytes }
        let id = connection.id
        connection.send(pieces, in: clock.scheduler) { [self] in writabilityChanged(on: id) }
        writabilityChanged(on: id)
    }
}
