import CairnBSON
import CairnBase
import CairnNetwork
import CairnProtocol
import CairnScheduling
import CairnWire
import DequeModule
import NIOCore

/// Names a client connection within its node.
struct ConnectionID: Hashable, Sendable {
    let rawValue: UInt64

    /// The bits above these say which loop has the connection.
    static let numberBits: UInt64 = 40

    var loopIndex: Int { Int(rawValue >> Self.numberBits) }

    /// For clients, in 32 bits: unique among the connections of a node with so many loops.
    func shown(among loops: Int) -> Int32 {
        Int32(truncatingIfNeeded: (rawValue & (1 << Self.numberBits - 1)) * UInt64(loops) + UInt64(loopIndex)) & .max
    }

    func _rawHashValue(seed: Int) -> Int { SerialNumber.hash(rawValue, seed: seed) }
}

/// What a node remembers of one client connection. Confined to the connection's loop.
final class ClientConnection {
    /// Messages, and their bytes, that may wait behind the one being answered before the socket is read no further.
    static let waitingCountMax = 16
    static let waitingBytesMax = 1 << 20
    /// Answers that are not kept any longer than they take to be made.
    static let bytesAtOnce = 8 << 10
    /// Memory for answers that an idle connection keeps.
    private static let keptBytesMax = 2 << 10
    /// Connections that a periodic check closes: each costs a system call, and the next second is soon enough.
    static let closedPerSecondMax = 500

    let id: ConnectionID
    let channel: any Channel
    private let eventLoop: any EventLoop
    var login = Login()
    /// Messages that came while an earlier one was being answered: answers keep the order of requests.
    private(set) var waiting: Deque<ArraySlice<UInt8>> = []
    private var waitingBytes = 0
    /// The long message behind those, while it is incomplete.
    var partialMessage: RequestMemory.PartialMessage?
    var reservation = RequestMemory.Reservation()
    /// Whether a routing client sends its calls here. Those of many callers share the connection, so none waits for
    /// memory; each group has a bound of its own for them.
    var isRouting = false
    /// The operation being answered now.
    var current: Operation?
    /// What answers it.
    var task: Task<Void, Never>?
    var isAnswering = false
    /// Messages whose answer was begun.
    var answerCount: UInt64 = 0
    /// Whether its socket is being read; the answers that gather meanwhile leave when that ends.
    var isReceiving = false
    /// Whether the loop is going through the messages that wait.
    var isProceeding = false
    /// Whether the messages that wait have a place in the loop's backlog.
    var isDeferred = false
    /// Whether the client is gone. Writes that it has sent are carried out all the same.
    var isClosed = false
    /// Whether it is closed and still counts against the node's limit.
    var isDraining = false
    /// Whether the connection ends with the last answer that it owes.
    private(set) var isEnding = false
    /// Whether somebody wants the operation stopped.
    var isKilled = false
    private var sleeper: (isForTopology: Bool, timer: Scheduled<Void>, continuation: CheckedContinuation<Void, Never>)?
    /// Answers of this loop iteration that have not left yet.
    private(set) var outgoing = ByteBuffer()
    /// What the channel is still to be given of long answers, and of short ones behind them.
    var longAnswers: LongAnswers? { lastLongAnswers?.isEmpty == false ? lastLongAnswers : nil }
    private var lastLongAnswers: LongAnswers?
    var replyUsage = ReplyMemory.Usage()
    /// A copy of the channel's writability, which is read for each message and costs more to ask for.
    private(set) var isWritable = true
    /// Whether the socket is left unread, as backpressure on the client.
    private var isThrottled = false
    /// The exhaust `getMore` whose stream was ended because the client did not read. The cursor is closed if the client
    /// leaves before it asks again.
    var pausedStream: ClientRequest?
    /// What the driver says of itself in its first `hello`.
    var clientMetadata: Document?
    /// The compressors that both ends know.
    var compressors: [Compressor] = []
    /// Documents written by the last command, for `getLastError`.
    var lastWriteCount: Int32 = 0

    /// A command that is being carried out.
    struct Operation {
        let number: Int32
        let request: ClientRequest
        let startedAt: NIODeadline
    }

    /// - Parameter eventLoop: the loop that answers, where that is not the channel's: for a command of the console.
    init(id: ConnectionID, channel: any Channel, on eventLoop: (any EventLoop)? = nil) {
        self.eventLoop = eventLoop ?? channel.eventLoop
        self.id = id
        self.channel = channel
    }

    /// Whether the next message may be begun: one at a time, and none while it waits for memory or the client does
    /// not read its replies.
    var isReady: Bool { !isAnswering && (isClosed || isWritable) && !reservation.isWaiting }

    func writabilityChanged() { isWritable = longAnswers == nil && channel.isWritable }

    func enqueue(_ message: ArraySlice<UInt8>) {
        waiting.append(message)
        waitingBytes += message.count
    }

    func dequeue() -> ArraySlice<UInt8>? {
        guard let message = waiting.popFirst() else { return nil }
        waitingBytes -= message.count
        return message
    }

    /// Has the socket read while what comes can be held and the client reads its replies.
    func adjustReading() {
        let isFull = waiting.count >= Self.waitingCountMax || waitingBytes >= Self.waitingBytesMax
        let isHalfEmpty = waiting.count < Self.waitingCountMax / 2 && waitingBytes < Self.waitingBytesMax / 2
        let mayComplete = partialMessage == nil || isRouting || waiting.isEmpty && reservation.isGranted
        let isHeld = !isWritable || isEnding || !mayComplete || (isThrottled ? !isHalfEmpty : isFull)
        guard isHeld != isThrottled, !isClosed else { return }
        isThrottled = isHeld
        // It fails when the channel has just been closed.
        try? channel.syncOptions?.setOption(.autoRead, value: !isHeld)
    }

    func append(_ bytes: [UInt8]) { outgoing.writeBytes(bytes) }

    /// Sends a long answer, after those that have gathered.
    func send(_ pieces: [ByteBuffer], in scheduler: LoopScheduler, onProgress: @escaping () -> Void) {
        flush()
        let queue = longAnswers ?? LongAnswers(for: channel, scheduler, onProgress: onProgress)
        lastLongAnswers = queue
        for piece in pieces { queue.append(piece) }
    }

    private func send(_ bytes: ByteBuffer, promise: EventLoopPromise<Void>? = nil) {
        guard let longAnswers else { return channel.writeAndFlush(bytes, promise: promise) }
        longAnswers.append(bytes, promise: promise)
    }

    /// Takes no more messages, and closes the connection after the replies to those that have come.
    func end() {
        isEnding = true
        adjustReading()
        if !isAnswering, waiting.isEmpty { finish() }
    }

    /// Ends the connection without answering the messages that wait: after a missing reply, the client could not tell
    /// to what the next one belongs.
    func abandon() {
        (waiting, waitingBytes, partialMessage, isEnding) = ([], 0, nil, true)
        finish()
    }

    /// Lets the client go once it has taken its answers.
    func finish() {
        flush()
        let taken = channel.eventLoop.makePromise(of: Void.self)
        taken.futureResult.whenComplete { [channel] _ in channel.close(promise: nil) }
        send(ByteBuffer(), promise: taken)
    }

    /// All that could be read of the socket has been taken in: sends the replies that there are so far.
    func readComplete() {
        isReceiving = false
        flush()
    }

    /// Sends the answers that have gathered.
    func flush() {
        guard outgoing.readableBytes > 0 else { return }
        let bytes = exchange(&outgoing, with: ByteBuffer())
        send(bytes)
        outgoing.reuse(consume bytes, upTo: Self.keptBytesMax)
    }

    /// Whether a driver has opened it knowing that the node is a secondary; see ``ReplicaSet``.
    var isToSecondary = false

    /// What the application calls itself.
    var applicationName: String? { clientMetadata?["application"]?.asDocument?["name"]?.stringValue }

    /// Suspends the current operation for that time, or until it is interrupted or the client leaves.
    ///
    /// - Parameter isForTopology: whether it is an awaitable `hello`, which a change of the topology wakes too.
    func sleep(milliseconds: Int64, isForTopology: Bool = false, while isWanted: () -> Bool = { true }) async {
        guard milliseconds > 0 else { return }
        await withCheckedContinuation { continuation in
            // Asked here and not earlier, because the way here may lead over an executor's queue.
            guard isWanted(), !isClosed else { return continuation.resume() }
            let timer = eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(milliseconds), wake)
            sleeper = (isForTopology, timer, continuation)
        }
    }

    var awaitsTopology: Bool { sleeper?.isForTopology == true }

    func wake() {
        guard let (_, timer, continuation) = sleeper.take() else { return }
        timer.cancel()
        continuation.resume()
    }

    /// Has the current operation end as soon as it can.
    func interrupt() {
        isKilled = true
        task?.cancel()
        wake()
    }

    /// `HOST:PORT` of the client.
    var remote: String {
        guard let address = channel.remoteAddress else { return "unknown" }
        return "\(address.ipAddress ?? "local"):\(address.port ?? 0)"
    }
}
