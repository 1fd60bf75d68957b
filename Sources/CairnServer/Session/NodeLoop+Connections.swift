import CairnBSON
import CairnClient
import CairnQuery
import CairnRouter
import CairnScheduling
import CairnWire
import Logging
import NIOCore

// The way of clients' messages into a loop and of its answers out.
extension NodeLoop {
    func open(_ channel: any Channel) -> ConnectionID {
        sessions.open(channel)
    }

    func close(_ id: ConnectionID) {
        guard let connection = sessions.remove(id) else { return }
        connection.isClosed = true
        connection.incoming = nil
        connection.isDraining = connection.isAnswering || !connection.waiting.isEmpty
        if connection.isDraining { shared.connectionCount.beginDraining() } else { releaseRoom(of: connection) }
        noteUnsent(of: connection)
        // A write goes on without its client, who may not even wait for an answer (`w: 0`). What is still being read
        // may be one.
        if let operation = connection.current, operation.request.command?.isWrite != true { connection.task?.cancel() }
        connection.endWait()
        endPausedStream(of: connection)
        proceed(on: connection)
    }

    /// Takes one message of a client. Messages of a connection are answered in order, one at a time.
    func receive(_ message: ArraySlice<UInt8>, on id: ConnectionID) {
        guard let connection = sessions.connections[id], !connection.isEnding else { return }
        connection.isReceiving = true
        sessions.traffic.requests += 1
        sessions.traffic.bytesIn += message.count
        if connection.incoming.take() != nil { connection.adjustReading() }
        if connection.waiting.isEmpty, connection.isReady, !clock.scheduler.mustDefer(in: .arrivals),
            takeRoom(for: message, on: connection)
        {
            return begin(message, on: connection)
        }
        connection.enqueue(message)
        connection.adjustReading()
        // Otherwise something is under way that goes on with it.
        guard connection.isReady, connection.waiting.count == 1 else { return }
        // A routing client's connection carries the calls of many, so the first says nothing about the rest.
        proceedInNextTurn(on: connection, in: connection.isRouting ? .arrivals : Lane(of: message, shared.commands))
    }

    /// The client sends what is no message: it gets the answers that it has a right to, and is let go.
    func end(_ id: ConnectionID) {
        guard let connection = sessions.connections[id] else { return }
        end(connection)
    }

    private func end(_ connection: ClientConnection) {
        connection.isEnding = true
        connection.adjustReading()
        if !connection.isAnswering, connection.waiting.isEmpty { connection.finish() }
    }

    /// Tells drivers to go elsewhere, and serves them for up to a second more. What they send before they have acted on
    /// the news would meet a closed connection otherwise, and not every write is tried again.
    static func quiesce(_ loops: [NodeLoop], _ shared: NodeShared) async {
        shared.topology.beginShutdown()
        for loop in loops { await loop.endTopologyWaits() }
        for _ in 0..<100 where shared.connectionCount.open > 0 { try? await Task.sleep(for: .milliseconds(10)) }
    }

    /// Takes no more requests, and waits about a second at most until the answers to those under way have left.
    static func letClientsGo(of loops: [NodeLoop]) async {
        for _ in 0..<100 {
            var areGone = true
            for loop in loops where await !loop.endConnections() { areGone = false }
            if areGone { return }
            try? await Task.sleep(for: .milliseconds(10))
        }
    }

    /// - Returns: whether none is left.
    private func endConnections() -> Bool {
        for connection in sessions.connections.values where !connection.isEnding {
            end(connection)
            if clock.isSliceSpent { break }
        }
        return sessions.connections.isEmpty
    }

    /// Ends a connection with what it has sent: nobody can say to what the next answer would belong.
    private func drop(_ connection: ClientConnection) {
        while connection.dequeue() != nil {}
        connection.incoming = nil
        connection.isEnding = true
        connection.finish()
    }

    /// Begins the messages that wait, one after the other, until one of them has to wait itself.
    private func proceed(on connection: ClientConnection) {
        guard !connection.isProceeding else { return }
        if !connection.waiting.isEmpty {
            connection.isProceeding = true
            let end = clock.nanoseconds + LoopScheduler.timeSliceNanoseconds
            while connection.isReady, let message = connection.waiting.first, takeRoom(for: message, on: connection) {
                _ = connection.dequeue()
                begin(message, on: connection)
                if clock.nanoseconds > end { break }
            }
            if connection.isReady, !connection.waiting.isEmpty { proceedInNextTurn(on: connection) }
            connection.isProceeding = false
            connection.adjustReading()
        }
        claimRoomForIncoming(on: connection)
        guard !connection.isAnswering, connection.waiting.isEmpty else { return }
        if exchange(&connection.isDraining, with: false) { shared.connectionCount.endDraining() }
        if connection.isEnding { connection.finish() }
    }

    func proceedInNextTurn(on connection: ClientConnection, in lane: Lane = .pipelined) {
        guard !connection.isPutOff else { return }
        connection.isPutOff = true
        clock.scheduler.deferStep(in: lane) { [self] in
            connection.isPutOff = false
            proceed(on: connection)
        }
    }

    /// The client has taken so much of its answers that there is room for more, or so little that there is none.
    func writabilityChanged(on id: ConnectionID) {
        guard let connection = sessions.connections[id] else { return }
        connection.writabilityChanged()
        noteUnsent(of: connection)
        claimRoomForIncoming(on: connection)
        connection.adjustReading()
        if connection.isReady, !connection.waiting.isEmpty { proceedInNextTurn(on: connection) }
    }

    private func begin(_ message: ArraySlice<UInt8>, on connection: ClientConnection) {
        connection.isAnswering = true
        connection.pausedStream = nil
        connection.answerCount &+= 1
        if ClientMessage.isLarge(message) {
            connection.task = tasks.start { await self.answer(apart: message, on: connection) }
        } else {
            let parsed: ClientMessage
            do throws(WireError) { parsed = try ClientMessage(parsing: message, shared.commands) } catch {
                connection.isAnswering = false
                return refuse(because: error, on: connection)
            }
            guard let request = accept(parsed, on: connection) else {
                connection.isAnswering = false
                return
            }
            let steps = EventLoopTaskExecutor(eventLoop) { LoopScheduler.runOrDefer(in: Lane(request), $0) }
            connection.task = steps.start { await self.answer(request, on: connection) }
        }
    }

    /// Reads and checks a long message on another thread, whatever is wrong with it, and answers it here.
    private func answer(apart message: ArraySlice<UInt8>, on connection: ClientConnection) async {
        let commands = shared.commands
        let (result, checked) = await WorkerPools.offload {
            let result = Result { () throws(WireError) in try ClientMessage(parsing: message, commands) }
            let checked: Result<GenericArguments, QueryError>? =
                if case .success(.request(let request)) = result, let command = request.command {
                    Result { () throws(QueryError) in try request.check(as: command) }
                } else { nil }
            return (result, checked)
        }
        switch result {
        case .success(let message):
            if let request = accept(message, checked: checked, on: connection) {
                return await answer(request, checked: checked, on: connection)
            }
        case .failure(let error): refuse(because: error, on: connection)
        }
        conclude(connection)
    }

    /// Ends a connection on which something came that cannot be read.
    private func refuse(because error: WireError, on connection: ClientConnection) {
        shared.logger.warning(
            "client sent a malformed message", metadata: ["client": "\(connection.remote)", "reason": "\(error)"])
        drop(connection)
    }

    /// Sees to what is no command for ``run(_:checked:on:)``.
    ///
    /// - Returns: nil when there is nothing left to do about the message.
    private func accept(
        _ message: ClientMessage, checked: Result<GenericArguments, QueryError>? = nil, on connection: ClientConnection
    ) -> ClientRequest? {
        switch message {
        case .request(let request):
            if let command = request.command, case .groupCall = command.action,
                GroupCallCommand.begin(request, as: command, checked: checked, on: connection, node: self)
            {
                return nil
            } else if !connection.isClosed || request.command?.isWrite == true {
                // Who has gone asks nothing any more, but what it wrote it wrote.
                return request
            }
        case .invalid(let envelope, let problem):
            guard envelope.expectsReply, !connection.isClosed else { return nil }
            let reply = Router.errorReply(QueryError(.invalidBSON, "\(problem)"))
            write(
                envelope.encode(reply, appendix: times(for: reply), requestID: sessions.nextRequestID()),
                to: connection)
        }
        return nil
    }

    private func answer(
        _ request: ClientRequest, checked: Result<GenericArguments, QueryError>? = nil, on connection: ClientConnection
    ) async {
        // It may have waited in the backlog for longer than its client.
        if connection.isClosed, request.envelope.expectsReply, request.command?.isWrite != true {
            return conclude(connection)
        }
        connection.isKilled = false
        let number = nextOperationNumber()
        let now = NIODeadline.now()
        connection.current = ClientConnection.Operation(
            number: number, request: request, startedAt: now)
        var reserved = 0
        var reply =
            if let size = expectedSize(ofAnswerTo: request) {
                await run(request, withRoomFor: size, since: now, on: connection, reserved: &reserved)
            } else {
                await run(request, checked: checked, on: connection)
            }
        if reserved == 0, let size = reply.flatMap({ sizeWithoutRoom(of: $0, to: request) }) {
            reply = nil
            noteLongAnswer(of: size, to: request)
            reply = await run(request, withRoomFor: size, since: now, on: connection, reserved: &reserved)
        }
        if let reply = reply.map(Self.withinMessage) {
            sessions.traffic.note(reply, request.command?.specification.tally ?? .none)
            // A connection may have ended while it was answered.
            if connection.isClosed {
                await closeCursor(in: reply, of: request)
            } else if request.envelope.expectsReply {
                await stream(reply, to: request, on: connection, reserved: &reserved)
            }
        } else {
            drop(connection)
        }
        if reserved > 0 { shared.connectionCount.unsent.add(-reserved) }
        conclude(connection)
    }

    /// An error in the place of an answer at which a driver would break off its connection. No batch is that long.
    private static func withinMessage(_ reply: Document) -> Document {
        // The header and the cluster's time come on top.
        guard reply.byteCount > WireLimits.messageBytesMax - 1_024 else { return reply }
        return Router.errorReply(
            QueryError(
                .bsonObjectTooLarge,
                "the command has run, but its answer of \(reply.byteCount) bytes does not fit into a message"))
    }

    /// The message has been seen to: it is the next one's turn.
    private func conclude(_ connection: ClientConnection) {
        connection.current = nil
        connection.isAnswering = false
        connection.task = nil
        releaseRoom(of: connection)
        if !connection.waiting.isEmpty, clock.scheduler.isSliceSpent() {
            return proceedInNextTurn(on: connection)
        }
        proceed(on: connection)
    }

    /// Writes an answer. What a turn of the loop has for a connection leaves in one system call at the turn's end, or as soon as it is
    /// worth one: a client that waited for the end would have nothing to do, and nothing to ask, meanwhile.
    func write(_ bytes: [UInt8], to connection: ClientConnection) {
        guard bytes.count <= LargeMessages.byteCount else {
            return write(LongAnswers.pieces(of: [bytes[...]]), to: connection)
        }
        sessions.traffic.bytesOut += bytes.count
        let isFirst = connection.outgoing.readableBytes == 0
        connection.append(bytes)
        if bytes.count >= ClientConnection.bytesAtOnce
            || connection.outgoing.readableBytes >= ClientConnection.bytesAtOnce
        {
            connection.flush()
            if !connection.isWritable { noteUnsent(of: connection) }
            return
        }
        if isFirst, !connection.isReceiving { sessions.flushAtEndOfTurn(connection) }
    }

    /// Writes a long answer, which is in pieces already.
    func write(_ pieces: [ByteBuffer], to connection: ClientConnection) {
        sessions.traffic.bytesOut += pieces.reduce(0) { $0 + $1.readableBytes }
        let id = connection.id
        connection.send(pieces, in: clock.scheduler) { [self] in writabilityChanged(on: id) }
        writabilityChanged(on: id)
    }

    /// All that could be read of a client for now has been taken in: sends what there is for it so far.
    func endTurn(of id: ConnectionID) {
        guard let connection = sessions.connections[id] else { return }
        connection.isReceiving = false
        connection.flush()
    }

    /// A number that no operation has on another loop of the node.
    private func nextOperationNumber() -> Int32 {
        let number = Int64(sessions.nextRequestID()) * Int64(max(siblings.count, 1)) + Int64(index)
        return Int32(truncatingIfNeeded: number & Int64(Int32.max))
    }

}
