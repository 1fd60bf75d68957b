import CairnBSON
import CairnQuery
import CairnRouter
import DequeModule
import Logging
import NIOCore
import Synchronization

/// What a client has not taken of its answers.
struct UnsentAnswers {
    /// What the node takes into account at once, in bytes, as long as the socket has no room for it.
    fileprivate(set) var bytes = 0
    /// When it last became less.
    fileprivate var tookAt = NIODeadline.now()
    /// A client that took nothing for so long does not read.
    fileprivate static let patience = TimeAmount.seconds(1)
}

/// A long answer that waits until there is room for it.
struct WaitingAnswer {
    let byteCount: Int
    let deadline: NIODeadline
    fileprivate let goOn: CheckedContinuation<Bool, Never>
}

/// The bytes of answers that wait for clients on all connections of a node.
final class UnsentBytes: Sendable {
    /// Above this, connections are closed whose clients take nothing, those that hold most first; above twice as much,
    /// those that hold most, whatever their clients do.
    static let max = 256 << 20

    private let sum = Atomic(0)
    /// Whether a loop looks every second whether connections have to be closed.
    private let isWatched = Atomic(false)

    var count: Int { sum.load(ordering: .relaxed) }

    /// Counts bytes from the moment at which they are about to be put together.
    func add(_ bytes: Int) { sum.wrappingAdd(bytes, ordering: .relaxed) }

    /// - Returns: whether nobody did so before.
    fileprivate func beginWatch() -> Bool { !isWatched.exchange(true, ordering: .relaxed) }

    fileprivate func endWatch() { isWatched.store(false, ordering: .relaxed) }
}

// Answers are written as fast as clients read. What they do not read stays in memory, so it is counted, and there is an
// end to it.
extension NodeLoop {
    /// Counts what a client has not taken, and sees to it that there is an end to what all of them have not taken.
    func noteUnsent(of connection: ClientConnection) {
        measure(connection)
        let total = shared.connectionCount.unsent
        guard total.count > UnsentBytes.max else { return }
        if total.count > 2 * UnsentBytes.max { closeSilentClients() }
        if total.beginWatch() { watchUnsent() }
    }

    /// Waits until clients have taken so much that there is room for another long answer, and counts it.
    ///
    /// - Returns: whether there was before the deadline.
    @discardableResult
    func roomForAnswer(of byteCount: Int, until deadline: NIODeadline = .distantFuture) async -> Bool {
        let total = shared.connectionCount.unsent
        if !sessions.answersWaiting.isEmpty || total.count > UnsentBytes.max {
            return await withCheckedContinuation { continuation in
                sessions.answersWaiting.append(
                    WaitingAnswer(byteCount: byteCount, deadline: deadline, goOn: continuation))
                if sessions.answersWaiting.count == 1 { letAnswersGoOn() }
            }
        }
        total.add(byteCount)
        return true
    }

    /// Remembers that a collection has long answers.
    func noteLongAnswer(of byteCount: Int, to request: ClientRequest) {
        guard let namespace = request.namespace else { return }
        sessions.longAnswers[namespace] = (byteCount, .now())
    }

    /// How much room there has to be before a question is asked whose answer is likely to be long: a router would have
    /// to keep what other nodes send it meanwhile.
    func expectedSize(ofAnswerTo request: ClientRequest) -> Int? {
        guard !sessions.longAnswers.isEmpty, request.name == "find" || request.name == "aggregate",
            let namespace = request.namespace
        else { return nil }
        return sessions.longAnswers[namespace]?.byteCount
    }

    /// Carries out a request once there is room for its answer, in what is left of its time.
    ///
    /// - Parameters:
    ///   - start: when the request came.
    ///   - reserved: becomes `byteCount` when that was counted.
    /// - Returns: nil also when the client has gone meanwhile.
    func run(
        _ request: ClientRequest, withRoomFor byteCount: Int, since start: NIODeadline,
        on connection: ClientConnection, reserved: inout Int
    ) async -> Document? {
        // What is no time limit is refused when the request is carried out.
        let limit = min(request.body["maxTimeMS"]?.int64Exactly ?? 0, Int64(Int32.max))
        let deadline = limit > 0 ? start + .milliseconds(limit) : .distantFuture
        guard await roomForAnswer(of: byteCount, until: deadline) else {
            return Router.errorReply(
                QueryError(.maxTimeMSExpired, "operation exceeded time limit while its answer waited for room"))
        }
        reserved = byteCount
        if connection.isClosed { return nil }
        guard limit > 0 else { return await run(request, on: connection) }
        var body = request.body
        body.set("maxTimeMS", .int64(max(1, (deadline - .now()).nanoseconds / 1_000_000)))
        return await run(ClientRequest(request, body: body), on: connection)
    }

    /// Many clients may have asked before anybody knew how long the answers are. An answer that would have to wait is
    /// given up then, for the memory that it takes, and the question is asked again in its time.
    ///
    /// - Returns: bytes that there has to be room for; nil when the answer can be kept, or has a cursor, which would be
    ///   left behind.
    func sizeWithoutRoom(of reply: Document, to request: ClientRequest) -> Int? {
        guard reply.byteCount > LargeMessages.byteCount, shared.connectionCount.unsent.count > UnsentBytes.max,
            request.name == "find", reply["cursor"]?.asDocument?["id"]?.int64Exactly == 0
        else { return nil }
        return Self.bytesToMake(reply)
    }

    /// What a long answer takes while it is put together: itself, and the message that is made of it.
    static func bytesToMake(_ reply: Document) -> Int { 2 * reply.byteCount }

    private func letAnswersGoOn() {
        let total = shared.connectionCount.unsent
        if total.count > UnsentBytes.max, total.beginWatch() { watchUnsent() }
        let now = NIODeadline.now()
        if sessions.answersWaiting.contains(where: { $0.deadline <= now }) {
            let late = sessions.answersWaiting.filter { $0.deadline <= now }
            sessions.answersWaiting.removeAll { $0.deadline <= now }
            for answer in late { answer.goOn.resume(returning: false) }
        }
        while total.count <= UnsentBytes.max, let answer = sessions.answersWaiting.popFirst() {
            total.add(answer.byteCount)
            answer.goOn.resume(returning: true)
        }
        guard !sessions.answersWaiting.isEmpty else { return }
        clock.schedule(afterNanoseconds: 5_000_000) { [weak self] in self?.assumeIsolated { $0.letAnswersGoOn() } }
    }

    /// What is less than makes a channel unwritable does not count.
    private func measure(_ connection: ClientConnection) {
        let isHeld = !connection.isClosed && !connection.isWritable
        // A channel that has just been closed holds nothing.
        var bytes = isHeld ? (try? connection.channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0 : 0
        if isHeld, let longAnswers = connection.longAnswers {
            bytes += longAnswers.byteCount
            if longAnswers.waitsForTurn { connection.unsent.tookAt = .now() }
        }
        let former = connection.unsent.bytes
        guard bytes != former else { return }
        if bytes < former || former == 0 { connection.unsent.tookAt = .now() }
        connection.unsent.bytes = bytes
        shared.connectionCount.unsent.add(bytes - former)
    }

    /// Looks every second for clients that do not read, until there is room again.
    private func watchUnsent() {
        eventLoop.scheduleTask(in: .seconds(1)) { [weak self] in
            guard let self else { return }
            assumeIsolated { loop in
                for sibling in loop.siblings { sibling.onLoop { $0.closeSilentClients() } }
                let total = loop.shared.connectionCount.unsent
                if total.count > UnsentBytes.max { loop.watchUnsent() } else { total.endWatch() }
            }
        }
    }

    private func closeSilentClients() {
        let total = shared.connectionCount.unsent
        for connection in sessions.connections.values.sorted(by: { $0.unsent.bytes > $1.unsent.bytes }) {
            guard connection.unsent.bytes > 0, total.count > UnsentBytes.max else { return }
            measure(connection)
            let isSilent = NIODeadline.now() - connection.unsent.tookAt >= UnsentAnswers.patience
            guard isSilent || total.count > 2 * UnsentBytes.max else { continue }
            shared.logger.warning(
                "closed the connection of a client that does not take its answers",
                metadata: ["client": "\(connection.remote)", "bytes": "\(connection.unsent.bytes)"])
            total.add(-connection.unsent.bytes)
            connection.unsent.bytes = 0
            connection.channel.close(promise: nil)
        }
    }
}
