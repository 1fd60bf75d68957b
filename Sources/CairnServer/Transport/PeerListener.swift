import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnQuery
import CairnRaft
import CairnScheduling
import Logging
import NIOCore
import NIOPosix

/// What a node does with what its peers send. Called on the event loop of the connection, but for
/// long requests.
protocol PeerInbox: Sendable {
    /// Whether the cluster has a node of that number, as far as is known here.
    func isMember(_ node: NodeID) -> Bool
    func wasRemoved(_ node: NodeID) -> Bool
    /// The newest layout that is known here.
    var layout: ClusterLayout { get }
    /// The newest layout that a peer has heard of.
    ///
    /// - Throws: ``LinkRefusal`` when this node cannot go on under it.
    func learn(_ layout: ClusterLayout) throws(LinkRefusal)
    /// A frame of Raft messages or a piece of a snapshot.
    func receive(_ bytes: ArraySlice<UInt8>, from peer: NodeID, over purpose: LinkHello.Purpose, on loop: any EventLoop)
    /// A forwarded request; `answer` may be called later, on any thread, at most once.
    func execute(
        _ request: ArraySlice<UInt8>, from peer: NodeID, answer: @escaping @Sendable (GroupAnswer) -> Void,
        on loop: any EventLoop)
}

/// Accepts the connections of peers.
struct PeerListener: Sendable {
    let node: NodeID
    let link: LinkName
    let acquaintances: PeerAcquaintances
    let levels: NodeLevels
    let inbox: any PeerInbox
    let barrier: PeerBarrier
    let logger: Logger
    let door: TLSDoor?

    /// Binds the peer port.
    func start(on endpoint: SocketEndpoint, group: any EventLoopGroup) async throws -> any Channel {
        try await Acceptor(backlog: 256, door: door).bind(endpoint, group: group) { [self] channel in
            let caller = IncomingPeer(listener: self, channel: channel)
            if door == nil { try channel.pipeline.syncOperations.addHandler(UnexpectedTLS()) }
            try channel.pipeline.syncOperations.addHandler(
                LinkFrameHandler(
                    onFrame: { frame, _ in try caller.receive(frame) }, onPause: caller.hasReceived,
                    onClose: { error in caller.closed(error) }))
        }
    }
}

/// One accepted connection: first it says who it is, then its frames are handed on.
private final class IncomingPeer {
    private let listener: PeerListener
    private let channel: any Channel
    private var caller: (node: NodeID, purpose: LinkHello.Purpose)?
    /// The level at which the caller speaks; nil before its second frame.
    private var agreed: Level?
    /// Whether the caller has got past its ``Introduction``. Older levels have none.
    private var isIntroduced = false
    /// A caller takes the answer to its first ping for its admission, so the ping waits for the introduction.
    private var firstPing: LinkFrame?
    /// Answers that have not left yet.
    private var outgoing = ByteBuffer()
    private let longAnswers: LongCalls
    private var longRequest = CallPieces()
    /// Whether requests are being taken in. What is answered meanwhile leaves after the last of them.
    private var isReceiving = false
    /// Answers that are not kept any longer than they take to be made.
    private static let bytesAtOnce = 8 << 10

    init(listener: PeerListener, channel: any Channel) {
        self.listener = listener
        self.channel = channel
        longAnswers = LongCalls(.response, over: channel)
    }

    /// Takes a hello's word for who calls, or tells the caller why not.
    private func admit(_ frame: LinkFrame) throws(LinkRefusal) {
        do throws(LinkRefusal) {
            guard frame.kind == .hello else { throw LinkRefusal(reason: "its first frame is not a hello") }
            let hello = try LinkHello(parsing: frame.payload)
            if let refusal = listener.link.refusal(of: LinkName(parsing: hello.cluster)) { throw refusal }
            guard hello.receiver == listener.node.rawValue else {
                throw LinkRefusal(
                    reason: "it looks for node \(hello.receiver), and this is node \(listener.node.rawValue)")
            }
            let node = NodeID(rawValue: hello.sender)
            if listener.inbox.wasRemoved(node) {
                let removed = ConfigurationError.removed(node)
                throw LinkRefusal(reason: "\(removed.problem); \(removed.fix)", isDismissal: true)
            }
            try listener.acquaintances.admit(
                node, folder: hello.folder, isMember: listener.inbox.isMember(node))
            caller = (node, hello.purpose)
            if hello.purpose == .requests { LargeMessages.boundUnread(in: channel) }
        } catch {
            throw tell(error)
        }
    }

    /// Takes in the caller's offer of levels, and turns it away when it is too old or too new, or has become too old.
    private func agree(on frame: LinkFrame, with peer: NodeID) throws(LinkRefusal) {
        do throws(LinkRefusal) {
            guard let level = agreed, frame.kind != .ping else {
                return agreed = try listener.levels.hear(frame, from: peer)
            }
            guard level < listener.levels.level else { return }
        } catch {
            throw tell(error)
        }
        // The caller dials again, and hears why when its offer is refused.
        throw LinkRefusal(reason: "the cluster has risen to level \(listener.levels.level), which it does not know")
    }

    /// Reads a caller's layout, and turns the caller away if it is weaker than the cluster requires, or if its folder
    /// has gone back in time.
    private func examine(_ frame: LinkFrame, of peer: NodeID) throws(LinkRefusal) -> ClusterLayout {
        guard frame.kind == .layout, let document = try? Document(validating: frame.bytes),
            let layout = ClusterLayout(document: document)
        else { throw LinkRefusal(reason: "what it sent as the cluster's layout is none") }
        guard agreed ?? .first >= .safeguards else { return layout }
        guard let introduction = document[Introduction.field]?.asDocument.flatMap({ Introduction(document: $0) }) else {
            throw tell(LinkRefusal(reason: "it does not introduce itself"))
        }
        // This node may have been away while a requirement was lowered.
        let known = listener.inbox.layout
        let requirements = (layout.version > known.version ? layout : known).requirements
        do throws(ConfigurationError) { try requirements.check(introduction.protections) } catch {
            throw tell(LinkRefusal(reason: "\(error)", isDismissal: true))
        }
        do throws(LinkRefusal) { try listener.acquaintances.admit(peer, as: introduction) } catch { throw tell(error) }
        return layout
    }

    private func tell(_ refusal: LinkRefusal) -> LinkRefusal {
        channel.writeAndFlush(LinkFrame.buffer(kind: .refusal, payload: refusal.encoded), promise: nil)
        return refusal
    }

    func receive(_ frame: LinkFrame) throws {
        guard let caller else { return try admit(frame) }
        try agree(on: frame, with: caller.node)
        if !isIntroduced, agreed ?? .first >= .safeguards {
            guard let ping = firstPing.take() else { return firstPing = frame }
            let layout = try examine(frame, of: caller.node)
            isIntroduced = true
            if caller.purpose == .requests { tellClock(askedAt: 0) }
            if !listener.barrier.stopsReceiving(from: caller.node) { try listener.inbox.learn(layout) }
            return try receive(ping)
        }
        // Also while the link is cut, or the pieces behind the cut would lack their beginning.
        let whole = frame.kind == .piece ? try longRequest.add(frame.payload) : nil
        guard !listener.barrier.stopsReceiving(from: caller.node) else { return }
        switch frame.kind {
        case .raft, .bulk:
            listener.inbox.receive(frame.bytes, from: caller.node, over: caller.purpose, on: channel.eventLoop)
        case .request:
            var payload = frame.payload
            guard let number = payload.readInteger(endianness: .little, as: UInt64.self) else {
                throw LinkRefusal(reason: "a request without a number")
            }
            execute(number, from: caller.node, byteCount: payload.readableBytes) { [payload] in
                Array(payload.readableBytesView)
            }
        case .piece:
            if let whole { execute(whole.call, from: caller.node, byteCount: whole.bytes.count) { whole.bytes } }
        case .ping:
            guard !listener.barrier.stopsSending(to: caller.node) else { return }
            var buffer = channel.allocator.buffer(capacity: LinkFrame.headerByteCount)
            LinkFrame.append(kind: .pong, payload: LinkFrame.pingPrefix + Collation.rulesVersion.utf8, to: &buffer)
            channel.writeAndFlush(buffer, promise: nil)
        case .clock:
            guard !listener.barrier.stopsSending(to: caller.node) else { return }
            var payload = frame.payload
            if let askedAt = payload.readInteger(endianness: .little, as: Int64.self) { tellClock(askedAt: askedAt) }
        case .layout:
            try listener.inbox.learn(try examine(frame, of: caller.node))
        case .hello, .response, .pong, .refusal: throw LinkRefusal(reason: "an unexpected frame")
        }
    }

    private func tellClock(askedAt: Int64) {
        var payload = ByteBuffer()
        payload.writeMultipleIntegers(askedAt, LoopClock.systemMilliseconds, endianness: .little)
        channel.writeAndFlush(LinkFrame.buffer(kind: .clock, payload: Array(buffer: payload)), promise: nil)
    }

    private func execute(
        _ number: UInt64, from peer: NodeID, byteCount: Int, _ bytes: @escaping @Sendable () -> [UInt8]
    ) {
        isReceiving = true
        let (inbox, loop) = (listener.inbox, channel.eventLoop)
        let bound = NIOLoopBound(self, eventLoop: loop)
        let answer: @Sendable (GroupAnswer) -> Void = { answer in
            if loop.inEventLoop {
                bound.value.answer(number, answer)
            } else {
                loop.execute { bound.value.answer(number, answer) }
            }
        }
        if byteCount > LargeMessages.byteCount {
            WorkerPools.offload { inbox.execute(bytes()[...], from: peer, answer: answer, on: loop) }
        } else {
            inbox.execute(bytes()[...], from: peer, answer: answer, on: loop)
        }
    }

    /// Answers of one turn of the loop leave in one system call, unless they are worth one of their own.
    private func answer(_ number: UInt64, _ answer: GroupAnswer) {
        guard let caller, !listener.barrier.stopsSending(to: caller.node) else { return }
        guard answer.byteCount <= LargeMessages.byteCount else {
            return longAnswers.send(number) { answer.encoded() }
        }
        let reply = answer.encoded()
        let isFirst = outgoing.readableBytes == 0
        LinkFrame.append(kind: .response, call: number, payload: reply, to: &outgoing)
        if outgoing.readableBytes >= Self.bytesAtOnce {
            flush()
        } else if isFirst, !isReceiving {
            let bound = NIOLoopBound(self, eventLoop: channel.eventLoop)
            channel.eventLoop.execute { bound.value.flush() }
        }
    }

    /// There are no more requests for now.
    func hasReceived() {
        isReceiving = false
        flush()
    }

    private func flush() {
        guard outgoing.readableBytes > 0 else { return }
        let bytes = outgoing
        outgoing = ByteBuffer()
        channel.writeAndFlush(bytes, promise: nil)
    }

    func closed(_ error: (any Error)?) {
        guard let error else { return }
        listener.logger.warning(
            "peer connection refused or broken",
            metadata: [
                "peer": "\(caller.map { "\($0.node.rawValue)" } ?? channel.remoteAddress?.description ?? "unknown")",
                "reason": "\((error as? LinkRefusal)?.reason ?? "\(error)")",
            ])
    }
}
