import CairnBase
import CairnNetwork
import CairnRaft
import CairnScheduling
import DequeModule
import Logging
import NIOCore

/// Why a forwarded request has no answer.
enum PeerCallError: Error, Sendable {
    /// It was never sent: the peer is not connected or too much is queued.
    case unreachable
    /// It was sent, and may or may not have been carried out.
    case lost
}

/// An outgoing connection to one peer for one purpose, dialed again whenever it ends.
///
/// Lives on one event loop. Frames are written as they come and flushed once a loop turn. What cannot be sent now is
/// dropped: Raft repeats itself, and a request's caller is told.
actor PeerConnection: LoopActor {
    /// Bytes that may wait in the channel, or in pieces, before frames are dropped (two of the largest).
    private static let queuedBytesMax = 2 * LinkFrame.byteCountMax
    /// Silence with requests outstanding after which the connection is given up.
    private static let silenceMax = TimeAmount.seconds(2)
    private static let pingAfter = TimeAmount.milliseconds(500)
    private static let watchInterval = TimeAmount.milliseconds(100)

    nonisolated let eventLoop: any EventLoop
    nonisolated var unownedExecutor: UnownedSerialExecutor { unsafe eventLoop.executor.asUnownedSerialExecutor() }

    private let peer: NodeID
    private let endpoint: SocketEndpoint
    private let hello: LinkHello
    private let barrier: PeerBarrier
    private let logger: Logger
    private let liveness: PeerLiveness
    private let levels: NodeLevels
    private let tls: NodeTLS
    private let introduction: @Sendable () -> [UInt8]
    private let onDisconnect: @Sendable (NodeID) -> Void

    /// A request that waits for its answer.
    private struct Call {
        let deadline: UInt64
        let answer: @Sendable (Result<ArraySlice<UInt8>, PeerCallError>) -> Void
    }

    private var channel: (any Channel)?
    /// Bytes of ``pieces``; the channel counts its own.
    private var queuedBytes = 0
    private var flushScheduled = false
    private var retryDelay = TimeAmount.milliseconds(50)
    private var isClosed = false
    private var nextCall: UInt64 = 1
    private var calls: [UInt64: Call] = [:]
    private var longRequests: LongCalls?
    private var longAnswer = CallPieces()
    /// What is left of a long Raft frame, and the frames behind it.
    private var pieces: Deque<ArraySlice<UInt8>> = []
    private static let pieceBytes = 512 << 10
    private var lastHeard = NIODeadline.now()
    /// Whether a ping is on its way that nothing has come after.
    private var isPinging = false
    private var pingTask: RepeatedTask?
    /// By ``LoopClock/monotonicMilliseconds``.
    private var openedAt: Int64 = 0
    /// Whether the peer has told its wall clock on this connection, so that it can be asked again.
    private var tellsClock = false
    /// Why the peer turned this node away last, which is logged once.
    private var lastRefusal: String?
    /// Whether the peer has said, when it was dialed last, that this node has no place in the cluster.
    private var isDismissed = false

    init(
        eventLoop: any EventLoop, peer: NodeID, endpoint: SocketEndpoint, hello: LinkHello, barrier: PeerBarrier,
        logger: Logger, liveness: PeerLiveness, levels: NodeLevels, tls: NodeTLS,
        introduction: @escaping @Sendable () -> [UInt8],
        onDisconnect: @escaping @Sendable (NodeID) -> Void
    ) {
        self.eventLoop = eventLoop
        self.peer = peer
        self.endpoint = endpoint
        self.hello = hello
        self.barrier = barrier
        self.logger = logger
        self.liveness = liveness
        self.levels = levels
        self.tls = tls
        self.introduction = introduction
        self.onDisconnect = onDisconnect
    }

    func start() { dial() }

    /// Runs `work` on the connection's loop: at once when the caller is on it.
    nonisolated func onLoop(_ work: @escaping @Sendable (isolated PeerConnection) -> Void) {
        if eventLoop.inEventLoop { assumeIsolated(work) } else { eventLoop.execute { [self] in assumeIsolated(work) } }
    }

    /// Asks for a sign of life.
    func ping() { send(.ping, levels.ping) }

    /// Asks for the peer's wall clock.
    func askClock() {
        guard tellsClock else { return }
        send(.clock, Array(buffer: ByteBuffer(integer: LoopClock.monotonicMilliseconds, endianness: .little)))
    }

    /// Tells the peer the layout and the introduction as they are now.
    func announce() { send(.layout, introduction()) }

    func close() {
        isClosed = true
        pingTask?.cancel()
        channel?.close(promise: nil)
        channel = nil
        failCalls(.lost)
    }

    /// Sends a frame, or drops it when there is no connection, the queue is full, or the link is cut.
    func send(_ kind: LinkFrameKind, _ payload: [UInt8]) {
        guard !barrier.stopsSending(to: peer) else { return }
        _ = write(kind, payload)
    }

    /// As ``send(_:_:)``, for a long Raft frame in two parts.
    func sendRaftFrame(_ head: [UInt8], followedBy tail: ArraySlice<UInt8>) {
        guard !barrier.stopsSending(to: peer), let channel = channel(withRoomFor: head.count + tail.count) else {
            return
        }
        writeInPieces(raftFrame: [head[...], tail], to: channel)
    }

    /// Sends a request; `answer` is called once, on this connection's loop, perhaps before this returns.
    ///
    /// - Parameter deadline: when to give up, by the loop's monotonic clock, in nanoseconds; seen to within 100 ms.
    func call(
        _ request: PeerRequest, deadline: UInt64,
        answer: @escaping @Sendable (Result<ArraySlice<UInt8>, PeerCallError>) -> Void
    ) {
        guard channel != nil else { return answer(.failure(.unreachable)) }
        let number = nextCall
        nextCall += 1
        if calls.isEmpty { lastHeard = .now() }
        calls[number] = Call(deadline: deadline, answer: answer)
        // A cut link swallows the request; silence then ends the connection, as it would on a real one.
        guard !barrier.stopsSending(to: peer) else { return }
        if request.encodedBytesMax > LargeMessages.byteCount {
            longRequests?.send(number) { request.encoded }
        } else if !write(.request, call: number, request.encoded) {
            calls.removeValue(forKey: number)?.answer(.failure(.unreachable))
        }
    }

    private func dial() {
        guard !isClosed else { return }
        Connector(timeout: .seconds(1), tls: tls.forCallingPeers)
            .connect(host: endpoint.host, port: endpoint.port, on: eventLoop) { [self] channel in
                try channel.syncOptions?.setOption(LargeMessages.unsentBytes, value: LargeMessages.unsentBytesMax)
                try channel.syncOptions?.setOption(
                    .writeBufferWaterMark, value: .init(low: Self.queuedBytesMax, high: Self.queuedBytesMax))
                try channel.pipeline.syncOperations.addHandler(
                    LinkFrameHandler(
                        onFrame: { frame, _ in try self.assumeIsolated { try $0.received(frame) } },
                        onClose: { error in
                            let reason = error.map { "\($0)" }
                            self.assumeIsolated { $0.closed(reason) }
                        }))
            }
            .whenComplete { [self] result in
                assumeIsolated { connection in
                    switch result {
                    case .success(let channel): connection.opened(channel)
                    case .failure(let error):
                        if let failure = error as? Handshake.Failure { connection.note(failure) }
                        connection.dialLater()
                    }
                }
            }
    }

    /// Logs why there is no TLS with the peer, once for each reason.
    private func note(_ failure: Handshake.Failure) {
        guard exchange(&lastRefusal, with: failure.description) != failure.description else { return }
        logger.error("TLS with a peer has failed", metadata: ["peer": "\(peer.rawValue)", "reason": "\(failure)"])
    }

    private func dialLater() {
        guard !isClosed else { return }
        eventLoop.scheduleTask(in: retryDelay) { [self] in assumeIsolated { $0.dial() } }
        retryDelay = min(retryDelay * 2, .seconds(1))
    }

    private func opened(_ channel: any Channel) {
        guard !isClosed else {
            channel.close(promise: nil)
            return
        }
        guard channel.isActive else { return dialLater() }
        self.channel = channel
        queuedBytes = 0
        retryDelay = .milliseconds(50)
        lastHeard = .now()
        isPinging = false
        (openedAt, tellsClock) = (LoopClock.monotonicMilliseconds, false)
        _ = write(.hello, hello.encoded)
        // Also over a link that is cut: whatever came second in its place would say that this node names no level.
        _ = write(.ping, levels.ping)
        _ = write(.layout, introduction())
        if hello.purpose == .requests {
            LargeMessages.boundUnread(in: channel)
            longRequests = LongCalls(.request, over: channel) { [weak self] number in
                self?.assumeIsolated { $0.calls[number] != nil } ?? false
            }
            pingTask = eventLoop.scheduleRepeatedTask(initialDelay: Self.watchInterval, delay: Self.watchInterval) {
                [self] _ in assumeIsolated { $0.watch() }
            }
        }
    }

    private func closed(_ reason: String?) {
        if let reason {
            logger.debug("peer connection ended", metadata: ["peer": "\(peer.rawValue)", "reason": "\(reason)"])
        }
        pingTask?.cancel()
        pingTask = nil
        guard channel != nil || !calls.isEmpty else { return }
        channel = nil
        onDisconnect(peer)
        failCalls(.lost)
        dialLater()
    }

    private func failCalls(_ error: PeerCallError) {
        let pending = calls
        calls = [:]
        longRequests = nil
        longAnswer = CallPieces()
        pieces = []
        for call in pending.values { call.answer(.failure(error)) }
    }

    private func received(_ frame: LinkFrame) throws {
        // Also while the link is cut, or the pieces behind the cut would lack their beginning.
        let whole = frame.kind == .piece ? try longAnswer.add(frame.payload) : nil
        if frame.kind == .clock { tellsClock = true }
        guard !barrier.isCut(from: peer) else { return }
        if frame.kind == .refusal { return refused(LinkRefusal(parsing: frame.payload)) }
        if frame.kind == .pong, exchange(&isDismissed, with: false), barrier.standing.admitted(by: peer) {
            logger.notice("the peer has taken its word back, the node goes on", metadata: ["peer": "\(peer.rawValue)"])
        }
        guard !barrier.standing.isAside else { return }
        lastHeard = .now()
        isPinging = false
        if let whole { calls.removeValue(forKey: whole.call)?.answer(.success(whole.bytes[...])) }
        if frame.kind == .pong {
            liveness.heard(peer)
            let rules = frame.payload.readableBytesView.dropFirst(LinkFrame.pingPrefix.count).prefix(64)
            liveness.rules.withLock { $0[peer] = String(decoding: rules, as: UTF8.self) }
        }
        var payload = frame.payload
        if frame.kind == .clock,
            let (askedAt, wall) = payload.readMultipleIntegers(endianness: .little, as: (Int64, Int64).self)
        {
            liveness.clock.note(wall, of: peer, askedAt: max(askedAt, openedAt))
        }
        guard frame.kind == .response else { return }
        guard let number = payload.readInteger(endianness: .little, as: UInt64.self),
            let call = calls.removeValue(forKey: number)
        else { return }
        guard payload.readableBytes > LargeMessages.byteCount else {
            return call.answer(.success(Array(payload.readableBytesView)[...]))
        }
        WorkerPools.offload { [eventLoop, payload] in
            let bytes = Array(payload.readableBytesView)[...]
            eventLoop.execute { call.answer(.success(bytes)) }
        }
    }

    private func refused(_ refusal: LinkRefusal) {
        let metadata: Logger.Metadata = ["peer": "\(peer.rawValue)", "reason": "\(refusal.reason)"]
        if refusal.isDismissal {
            isDismissed = true
            switch barrier.standing.dismissed(by: peer, because: refusal.reason) {
            case .unchanged: break
            case .standAside:
                logger.critical(
                    "a peer says that this node has no place in the cluster, the node stands aside", metadata: metadata)
            case .end:
                logger.critical(
                    "a second peer says that this node has no place in the cluster, the node ends", metadata: metadata)
                fatalExit()
            }
        } else if refusal.reason != lastRefusal {
            logger.error("a peer turns this node away", metadata: metadata)
        }
        lastRefusal = refusal.reason
        // What keeps it out does not pass in a moment.
        retryDelay = .seconds(1)
    }

    /// Asks a silent peer for a sign of life while somebody waits for it.
    private func watch() {
        guard let channel, !calls.isEmpty else { return }
        let now = monotonicNanoseconds()
        for (number, call) in calls where call.deadline <= now {
            calls[number] = nil
            call.answer(.failure(.lost))
        }
        let silence = NIODeadline.now() - lastHeard
        if silence > Self.silenceMax {
            logger.warning("peer is silent, connection given up", metadata: ["peer": "\(peer.rawValue)"])
            channel.close(promise: nil)
        } else if silence > Self.pingAfter, !isPinging {
            isPinging = true
            ping()
        }
    }

    private func channel(withRoomFor byteCount: Int) -> (any Channel)? {
        channel?.isWritable == true && queuedBytes + byteCount <= Self.queuedBytesMax ? channel : nil
    }

    private func write(_ kind: LinkFrameKind, call: UInt64? = nil, _ payload: [UInt8]) -> Bool {
        guard let channel = channel(withRoomFor: payload.count) else { return false }
        if kind == .raft, payload.count > LargeMessages.byteCount {
            writeInPieces(raftFrame: [payload[...]], to: channel)
            return true
        }
        var buffer = channel.allocator.buffer(capacity: LinkFrame.headerByteCount + 8 + payload.count)
        LinkFrame.append(kind: kind, call: call, payload: payload, to: &buffer)
        guard pieces.isEmpty else {
            enqueue(Array(buffer: buffer)[...])
            return true
        }
        if kind == .raft {
            // All that a turn of the loop has for a peer is one frame; the sooner it leaves, the sooner it is on disk there.
            channel.writeAndFlush(buffer, promise: nil)
            return true
        }
        channel.write(buffer, promise: nil)
        if !flushScheduled {
            flushScheduled = true
            eventLoop.execute { [self] in
                assumeIsolated {
                    $0.flushScheduled = false
                    $0.channel?.flush()
                }
            }
        }
        return true
    }

    private func writeInPieces(raftFrame parts: [ArraySlice<UInt8>], to channel: any Channel) {
        let isFirst = pieces.isEmpty
        enqueue(Array(buffer: LinkFrame.raftHeader(payloadCount: parts.reduce(0) { $0 + $1.count }))[...])
        for part in parts { enqueue(part) }
        if isFirst { writePiece(to: channel) }
    }

    private func enqueue(_ bytes: ArraySlice<UInt8>) {
        pieces.append(bytes)
        queuedBytes += bytes.count
    }

    /// Gives the socket the next bytes, and more when it has taken them. To copy 16 MiB into new memory at once would
    /// hold the loop, once for each follower.
    ///
    /// - Parameter end: of its share of this turn. One piece a turn would keep heartbeats waiting on a busy loop.
    private func writePiece(to channel: any Channel, until end: NIODeadline = .now() + .milliseconds(1)) {
        guard channel === self.channel else { return }
        LongFrames.notePiece()
        var buffer = channel.allocator.buffer(capacity: Self.pieceBytes)
        while buffer.readableBytes < Self.pieceBytes, let next = pieces.popFirst() {
            let taken = buffer.writeBytes(next.prefix(Self.pieceBytes - buffer.readableBytes))
            if taken < next.count { pieces.prepend(next.dropFirst(taken)) }
        }
        queuedBytes -= buffer.readableBytes
        guard !pieces.isEmpty else { return channel.writeAndFlush(buffer, promise: nil) }
        channel.writeAndFlush(buffer).whenSuccess { [self] in
            guard NIODeadline.now() >= end else { return assumeIsolated { $0.writePiece(to: channel, until: end) } }
            LoopScheduler.yieldOnce(on: eventLoop) { [self] in assumeIsolated { $0.writePiece(to: channel) } }
        }
    }
}
