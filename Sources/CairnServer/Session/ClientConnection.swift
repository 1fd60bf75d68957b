import CairnBSON
import CairnBase
import CairnClient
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

    let id: ConnectionID
    let channel: any Channel
    var login = Login()
    /// Messages that came while an earlier one was being answered: answers keep the order of requests.
    private(set) var waiting: Deque<ArraySlice<UInt8>> = []
    private var waitingBytes = 0
    /// The long message behind those, while it is incomplete.
    var incoming: IncomingMessage?
    var claim: RoomClaim?
    /// Whether a routing client sends its calls here. Those of many callers share the connection, so none waits for
    /// room; each group has a bound of its own for them.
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
    /// Whether those have a place in the loop's backlog.
    var isPutOff = false
    /// Whether the client is gone. Writes that it has sent are carried out all the same.
    var isClosed = false
    /// Whether it is closed and still counts against the node's limit.
    var isDraining = false
    /// Whether the connection ends with the last answer that it owes.
    var isEnding = false
    /// Whether somebody wants the operation stopped.
    var isKilled = false
    /// What the answer waits for, when it is time or news.
    var wait: ConnectionWait?
    /// Answers of this turn of the loop that have not left yet.
    var outgoing = ByteBuffer()
    /// What the channel is still to be given of long answers, and of short ones behind them.
    var longAnswers: LongAnswers? { lastLongAnswers?.isEmpty == false ? lastLongAnswers : nil }
    private var lastLongAnswers: LongAnswers?
    /// Bytes of answers that the client has not taken, as far as they are too many for the socket.
    var unsent = UnsentAnswers()
    /// Whether the channel has room for answers, as it was last said: to ask it costs more, and that is done for each
    /// message.
    private(set) var isWritable = true
    /// Whether the socket is left unread until there is room for more.
    private var isThrottled = false
    /// The request for all batches of a cursor that was answered for the last time because the client had no room for
    /// more. It asks again when it has come there, or leaves without a word.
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

    init(id: ConnectionID, channel: any Channel) {
        self.id = id
        self.channel = channel
    }

    /// Whether the next message may be begun: one at a time, and none while it waits for room or the client does not
    /// take its answers.
    var isReady: Bool { !isAnswering && (isClosed || isWritable) && claim != .waiting }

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

    /// Has the socket read while there is room for what comes and the client takes its answers.
    func adjustReading() {
        let isFull = waiting.count >= Self.waitingCountMax || waitingBytes >= Self.waitingBytesMax
        let hasRoom = waiting.count < Self.waitingCountMax / 2 && waitingBytes < Self.waitingBytesMax / 2
        let mayComplete = incoming == nil || isRouting || waiting.isEmpty && claim?.isGranted == true
        let isHeld = !isWritable || isEnding || !mayComplete || (isThrottled ? !hasRoom : isFull)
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

    /// Lets the client go once it has taken its answers.
    func finish() {
        flush()
        let taken = channel.eventLoop.makePromise(of: Void.self)
        taken.futureResult.whenComplete { [channel] _ in channel.close(promise: nil) }
        send(ByteBuffer(), promise: taken)
    }

    /// Sends the answers that have gathered.
    func flush() {
        guard outgoing.readableBytes > 0 else { return }
        let bytes = exchange(&outgoing, with: ByteBuffer())
        send(bytes)
        outgoing.reuse(consume bytes, upTo: Self.keptBytesMax)
    }

    /// What the application calls itself.
    var applicationName: String? { clientMetadata?["application"]?.asDocument?["name"]?.stringValue }

    /// Has the answer wait no longer.
    func endWait() {
        wait?.end()
        wait = nil
    }

    /// `HOST:PORT` of the client.
    var remote: String {
        guard let address = channel.remoteAddress else { return "unknown" }
        return "\(address.ipAddress ?? "local"):\(address.port ?? 0)"
    }
}
