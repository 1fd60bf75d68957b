import CairnBSON
import CairnNetwork
import CairnRouter
import CairnScheduling
import CairnWire
import Logging
import NIOCore

// From a client's socket to a parsed request. A connection's messages are begun in order, one at a time.
extension NodeLoop {
    func close(_ id: ConnectionID) {
        guard let connection = connections.remove(id) else { return }
        connection.isClosed = true
        connection.partialMessage = nil
        connection.isDraining = connection.isAnswering || !connection.waiting.isEmpty
        if connection.isDraining {
            shared.connectionCount.beginDraining()
        } else {
            releaseRequestMemory(of: connection)
        }
        replyMemory.noteBuffer(of: connection)
        // A write goes on without its client, who may not even wait for an answer (`w: 0`). What is still being read
        // may be one.
        if let operation = connection.current, operation.request.command?.isWrite != true { connection.task?.cancel() }
        connection.wake()
        if let request = connection.pausedStream.take() {
            spawn { await $0.dispatcher.affinity.closeExhaustCursor(of: request) }
        }
        proceed(on: connection)
    }

    /// Takes one message of a client.
    func receive(_ message: ArraySlice<UInt8>, on id: ConnectionID) {
        guard let connection = connections[id], !connection.isEnding else { return }
        connection.isReceiving = true
        connections.traffic.requests += 1
        connections.traffic.bytesIn += message.count
        if connection.partialMessage.take() != nil { connection.adjustReading() }
        if connection.waiting.isEmpty, connection.isReady, !clock.scheduler.mustDefer(in: .arrivals),
            requestMemory.admit(message, on: connection)
        {
            return begin(message, on: connection)
        }
        connection.enqueue(message)
        connection.adjustReading()
        // Otherwise something is under way that goes on with it.
        guard connection.isReady, connection.waiting.count == 1 else { return }
        // A routing client's connection carries the calls of many, so the first says nothing about the rest.
        proceedLater(on: connection, in: connection.isRouting ? .arrivals : Lane(of: message, shared.commands))
    }

    /// Has connections end with the replies that they are owed.
    ///
    /// - Returns: whether none is left.
    func endConnections() -> Bool {
        for connection in connections.all where !connection.isEnding {
            connection.end()
            if clock.isSliceSpent { break }
        }
        return connections.all.isEmpty
    }

    /// Begins the messages that wait, one after the other, until one of them has to wait itself.
    private func proceed(on connection: ClientConnection) {
        guard !connection.isProceeding else { return }
        if !connection.waiting.isEmpty {
            connection.isProceeding = true
            let end = clock.nanoseconds + LoopScheduler.timeSliceNanoseconds
            while connection.isReady, let message = connection.waiting.first,
                requestMemory.admit(message, on: connection)
            {
                _ = connection.dequeue()
                begin(message, on: connection)
                if clock.nanoseconds > end { break }
            }
            if connection.isReady, !connection.waiting.isEmpty { proceedLater(on: connection) }
            connection.isProceeding = false
            connection.adjustReading()
        }
        requestMemory.reserveForPartialMessage(on: connection)
        guard !connection.isAnswering, connection.waiting.isEmpty else { return }
        if exchange(&connection.isDraining, with: false) { shared.connectionCount.endDraining() }
        if connection.isEnding { connection.finish() }
    }

    private func proceedLater(on connection: ClientConnection, in lane: Lane = .pipelined) {
        guard !connection.isDeferred else { return }
        connection.isDeferred = true
        clock.scheduler.deferStep(in: lane) { [self] in
            connection.isDeferred = false
            proceed(on: connection)
        }
    }

    /// The connection's buffer of replies has crossed one of its water marks.
    func writabilityChanged(on id: ConnectionID) {
        guard let connection = connections[id] else { return }
        connection.writabilityChanged()
        replyMemory.noteBuffer(of: connection)
        requestMemory.reserveForPartialMessage(on: connection)
        connection.adjustReading()
        if connection.isReady, !connection.waiting.isEmpty { proceedLater(on: connection) }
    }

    private func begin(_ message: ArraySlice<UInt8>, on connection: ClientConnection) {
        connection.isAnswering = true
        connection.pausedStream = nil
        connection.answerCount &+= 1
        if ClientMessage.isLarge(message) {
            connection.task = tasks.start { await self.answer(offloading: message, on: connection) }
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
    private func answer(offloading message: ArraySlice<UInt8>, on connection: ClientConnection) async {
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
        connection.abandon()
    }

    /// Handles the messages that need no task: calls of routing clients, and invalid BSON.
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
                // The writes of a client that has gone are carried out, and its reads are not.
                return request
            }
        case .invalid(let envelope, let problem):
            guard envelope.expectsReply, !connection.isClosed else { return nil }
            let reply = Router.errorReply(QueryError(.invalidBSON, "\(problem)"))
            write(
                envelope.encode(reply, appendix: dispatcher.times(for: reply), requestID: connections.nextRequestID()),
                to: connection)
        }
        return nil
    }

    /// Frees what the answered message has held, and goes on with the next one.
    func conclude(_ connection: ClientConnection) {
        replyMemory.release(connection)
        connection.current = nil
        connection.isAnswering = false
        connection.task = nil
        releaseRequestMemory(of: connection)
        if !connection.waiting.isEmpty, clock.scheduler.isSliceSpent() {
            return proceedLater(on: connection)
        }
        proceed(on: connection)
    }

    private func releaseRequestMemory(of connection: ClientConnection) {
        for id in requestMemory.release(connection) {
            siblings[id.loopIndex].onLoop { loop in
                if let next = loop.requestMemory.grant(id) { loop.proceedLater(on: next, in: .tasks) }
            }
        }
    }
}
