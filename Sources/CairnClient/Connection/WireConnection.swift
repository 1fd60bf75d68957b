import CairnBSON
import CairnNetwork
import CairnScheduling
import CairnWire
import Glibc
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix

/// Why a call on a connection has no answer.
public enum ConnectionError: Error, Sendable, CustomStringConvertible {
    /// The message was never sent.
    case unreachable(String)
    /// It was sent, and may or may not have been carried out.
    case lost(String)

    public var description: String {
        switch self {
        case .unreachable(let why): "not sent: \(why)"
        case .lost(let why): "no answer: \(why)"
        }
    }
}

/// One TCP connection that speaks OP_MSG. Calls may overlap: answers find their callers by request number.
///
/// Lives on one event loop; calls from that loop cross no thread. Messages written in one iteration of the loop leave
/// in one system call.
public actor WireConnection: LoopActor {
    public nonisolated let eventLoop: any EventLoop
    public nonisolated var unownedExecutor: UnownedSerialExecutor {
        unsafe eventLoop.executor.asUnownedSerialExecutor()
    }
    /// Where the connection goes, `HOST:PORT`.
    public nonisolated let address: String

    private var channel: (any Channel)?
    private var decoder = FrameDecoder()
    private var nextRequest: Int32 = 1
    private var calls: [Int32: Call] = [:]
    private var sweeper: RepeatedTask?
    /// Messages of this iteration of the loop that have not left yet.
    private var outgoing = ByteBuffer()
    /// Bytes that do not wait for the end of the iteration: the node can begin with them.
    private static let bytesAtOnce = 32 << 10
    private var flushScheduled = false
    /// Whether answers are being delivered; what their callers send leaves after the last one.
    private var isReceiving = false
    private let endsWhenSilent: Bool
    /// When the other end was last heard of, or since when there is something to wait for, whichever is later.
    private var lastHeard = NIODeadline.now()
    private var isPinging = false
    /// Silence with calls outstanding after which the other end is asked for a sign of life.
    private static let pingAfter = TimeAmount.milliseconds(500)
    /// Such silence after which the connection is given up. As long as nodes have patience with each other.
    private static let silenceMax = TimeAmount.seconds(2)

    /// A call that has no answer yet.
    private struct Call {
        let answer: @Sendable (Result<Document, ConnectionError>) -> Void
        /// When to give it up, in nanoseconds of the loop's clock; nil for when the connection is lost.
        var deadline: UInt64?
    }

    private init(eventLoop: any EventLoop, address: String, endsWhenSilent: Bool) {
        self.eventLoop = eventLoop
        self.address = address
        self.endsWhenSilent = endsWhenSilent
    }

    /// Connects to a node's client port.
    ///
    /// - Parameter endsWhenSilent: whether the connection ends when the node gives no sign of life for two seconds
    ///   while a call with a deadline waits. Only for calls of groups, which a `ping` may overtake: behind another
    ///   command it is queued, so that a long one would pass for silence.
    /// - Throws: ``ConnectionError/unreachable(_:)``.
    static func connect(
        host: String, port: Int, on eventLoop: any EventLoop, by connector: Connector, endsWhenSilent: Bool
    ) async throws(ConnectionError) -> WireConnection {
        let address = HostPort(host: host, port: port).description
        let connection = WireConnection(eventLoop: eventLoop, address: address, endsWhenSilent: endsWhenSilent)
        do {
            let channel = try await connector.connect(host: host, port: port, on: eventLoop) {
                try $0.pipeline.syncOperations.addHandler(
                    WireChannelHandler(
                        onBytes: { buffer in connection.assumeIsolated { $0.received(buffer) } },
                        onClose: { connection.assumeIsolated { $0.closed() } }))
            }.get()
            await connection.opened(channel)
            return connection
        } catch {
            throw .unreachable("\(address): \(reason(for: error))")
        }
    }

    private static func reason(for error: any Error) -> String {
        switch error {
        case let failure as NIOConnectionError:
            failure.connectionErrors.first.map { reason(for: $0.error) } ?? "the name does not resolve"
        case let failure as IOError where failure.errnoCode == ECONNREFUSED: "nothing listens there"
        case ChannelError.connectTimeout: "the machine does not answer"
        case let failure as Handshake.Failure: "TLS: \(failure)"
        default: "\(error)"
        }
    }

    private func opened(_ channel: any Channel) {
        if channel.isActive { self.channel = channel }
    }

    /// Whether calls can still be made.
    public var isOpen: Bool { channel != nil }

    /// Sends one command; `answer` is called once, on the connection's loop, perhaps before this returns.
    ///
    /// - Returns: the number under which the call can be abandoned.
    @discardableResult
    package func send(
        _ body: Document, sequences: [OpMsg.Sequence] = [],
        answer: @escaping @Sendable (Result<Document, ConnectionError>) -> Void
    ) -> Int32 {
        send(
            encodedBy: { OpMsg(body: body, sequences: sequences).encoded(requestID: $0, responseTo: 0) }, answer: answer
        )
    }

    /// As ``send(_:sequences:answer:)``, for a message that `encode` makes for the request number that it is given.
    ///
    /// - Parameter deadline: as ``expire(_:at:)`` takes it; nil for none.
    @discardableResult
    func send(
        encodedBy encode: (Int32) -> [UInt8], until deadline: UInt64? = nil,
        answer: @escaping @Sendable (Result<Document, ConnectionError>) -> Void
    ) -> Int32 {
        let number = nextRequest
        nextRequest &+= 1
        guard channel != nil else {
            answer(.failure(.unreachable("\(address) is closed")))
            return number
        }
        outgoing.writeBytes(encode(number))
        if calls.isEmpty { lastHeard = .now() }
        calls[number] = Call(answer: answer, deadline: deadline)
        if deadline != nil { startSweeping() }
        if outgoing.readableBytes >= Self.bytesAtOnce { flush() } else if !isReceiving { scheduleFlush() }
        return number
    }

    /// Sends what has gathered once the tasks that are ready now have run.
    private func scheduleFlush() {
        guard !flushScheduled else { return }
        flushScheduled = true
        eventLoop.execute { [self] in
            assumeIsolated {
                $0.flushScheduled = false
                $0.flush()
            }
        }
    }

    /// Sends what has gathered, in one piece.
    private func flush() {
        guard let channel, outgoing.readableBytes > 0 else { return }
        let bytes = exchange(&outgoing, with: ByteBuffer())
        channel.writeAndFlush(bytes, promise: nil)
        outgoing.reuse(consume bytes, upTo: 2 * Self.bytesAtOnce)
    }

    /// Sends one command and waits for its reply.
    ///
    /// - Parameter timeout: when to give up waiting; nil means when the connection is lost.
    /// - Throws: ``ConnectionError``; a reply with `ok: 0` is returned, not thrown.
    public func call(
        _ body: Document, sequences: [OpMsg.Sequence] = [], timeout: TimeAmount? = nil
    ) async throws(ConnectionError) -> Document {
        let number = NIOLockedValueBox<Int32?>(nil)
        let result: Result<Document, ConnectionError> = await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let sent = send(body, sequences: sequences) { continuation.resume(returning: $0) }
                number.withLockedValue { $0 = sent }
                if let timeout { expire(sent, at: (NIODeadline.now() + timeout).uptimeNanoseconds) }
                if Task.isCancelled { abandon(sent) }
            }
        } onCancel: {
            eventLoop.execute { [self] in
                if let sent = number.withLockedValue({ $0 }) { assumeIsolated { $0.abandon(sent) } }
            }
        }
        return try result.get()
    }

    /// Gives up the call at `deadline` (of the loop's monotonic clock, in nanoseconds), seen to within 100 ms.
    func expire(_ number: Int32, at deadline: UInt64) {
        guard calls[number] != nil else { return }
        calls[number]?.deadline = deadline
        startSweeping()
    }

    private func startSweeping() {
        guard sweeper == nil else { return }
        sweeper = eventLoop.scheduleRepeatedTask(initialDelay: .milliseconds(100), delay: .milliseconds(100)) {
            [weak self] task in
            guard let self else { return task.cancel() }
            assumeIsolated { $0.sweep() }
        }
    }

    private func sweep() {
        let now = NIODeadline.now().uptimeNanoseconds
        for (number, call) in calls where call.deadline.map({ $0 <= now }) == true { abandon(number) }
        if calls.values.contains(where: { $0.deadline != nil }) {
            if endsWhenSilent { watch() }
        } else {
            sweeper?.cancel()
            sweeper = nil
        }
    }

    /// A process that was stopped keeps its connections, and so does a machine that cannot be reached any more. Whoever waited
    /// for them until the deadline would miss the leader that was elected meanwhile.
    private func watch() {
        guard let channel else { return }
        let silence = NIODeadline.now() - lastHeard
        if silence > Self.silenceMax {
            channel.close(promise: nil)
        } else if silence > Self.pingAfter, !isPinging {
            isPinging = true
            send(["ping": 1, "$db": "admin"]) { _ in }
        }
    }

    /// Gives up waiting for the answer of that call.
    func abandon(_ number: Int32) {
        calls.removeValue(forKey: number)?.answer(.failure(.lost("given up")))
    }

    public func close() { channel?.close(promise: nil) }

    private func received(_ buffer: ByteBuffer) {
        lastHeard = .now()
        isPinging = false
        unsafe buffer.withUnsafeReadableBytes { unsafe decoder.feed($0) }
        isReceiving = true
        defer { isReceiving = false }
        do {
            while let frame = try decoder.next() { try deliver(frame) }
            // Whoever got an answer may have sent the next request. It leaves before the loop reads other connections,
            // so that the node has something to do meanwhile.
            if outgoing.readableBytes > 0 { flush() } else { scheduleFlush() }
        } catch {
            channel?.close(promise: nil)
        }
    }

    private func deliver(_ frame: ArraySlice<UInt8>) throws(WireError) {
        let header = try MessageHeader(parsing: frame)
        guard header.opCode == OpCode.message.rawValue else { throw .unknownOpCode(header.opCode) }
        let message = try OpMsg(parsing: frame)
        calls.removeValue(forKey: header.responseTo)?.answer(.success(message.body))
    }

    private func closed() {
        channel = nil
        sweeper?.cancel()
        sweeper = nil
        let pending = calls
        calls = [:]
        for call in pending.values { call.answer(.failure(.lost("\(address) closed the connection"))) }
    }
}

/// Passes on what the socket reads.
private final class WireChannelHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let onBytes: (ByteBuffer) -> Void
    private let onClose: () -> Void

    init(onBytes: @escaping (ByteBuffer) -> Void, onClose: @escaping () -> Void) {
        self.onBytes = onBytes
        self.onClose = onClose
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) { onBytes(unwrapInboundIn(data)) }

    func channelInactive(context: ChannelHandlerContext) {
        onClose()
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}
