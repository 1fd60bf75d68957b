import CairnBSON
import DequeModule
import Logging
import NIOCore
import Synchronization

/// Backpressure on the replies of one event loop.
///
/// Replies leave as fast as clients read, and the rest stays in memory. The node counts these buffered bytes, and those
/// of large replies that are about to be made, in ``NodeShared/replyBytes``. Above ``bytesMax`` large replies wait, and
/// connections that read nothing are closed. Above twice as much, the largest buffers go whatever their clients do.
final class ReplyMemory {
    /// A connection's part of the node's count. Only ``ReplyMemory`` changes it.
    struct Usage {
        /// Bytes that the socket has not taken; 0 while the channel is writable.
        fileprivate var bufferedBytes = 0
        /// When `bufferedBytes` last became less.
        fileprivate var progressAt = NIODeadline.now()
        /// For the large reply that is being made.
        fileprivate var reservedBytes = 0
    }

    private struct Waiter {
        let byteCount: Int
        let deadline: NIODeadline
        let continuation: CheckedContinuation<Bool, Never>
    }

    private static let bytesMax = 256 << 20
    /// A client that has read nothing for so long counts as stalled.
    private static let stallTime = TimeAmount.seconds(1)
    /// How long the size of a collection's last large reply predicts that of its next one.
    private static let estimateLifetime = TimeAmount.seconds(5)

    private let shared: NodeShared
    private let connections: ClientConnections
    private let clock: LoopClock
    private var waiters: Deque<Waiter> = []
    /// By namespace: what its last large reply has reserved, and when.
    private var estimates: [String: (byteCount: Int, at: NIODeadline)] = [:]

    init(_ shared: NodeShared, _ connections: ClientConnections, _ clock: LoopClock) {
        (self.shared, self.connections, self.clock) = (shared, connections, clock)
    }

    private var total: Int { shared.replyBytes.load(ordering: .relaxed) }

    private func add(_ byteCount: Int) { shared.replyBytes.wrappingAdd(byteCount, ordering: .relaxed) }

    func everySecond() {
        if total > Self.bytesMax { closeStalledReaders() }
        guard !estimates.isEmpty else { return }
        let now = NIODeadline.now()
        estimates = estimates.filter { now - $0.value.at < Self.estimateLifetime }
    }

    // MARK: - Reservations

    /// The bytes to reserve before a request runs whose reply is likely to be large. Were they reserved afterwards, the
    /// router would hold what other nodes have sent it while the reply waits.
    func estimate(for request: ClientRequest) -> Int? {
        guard !estimates.isEmpty, request.name == "find" || request.name == "aggregate",
            let namespace = request.namespace
        else { return nil }
        return estimates[namespace]?.byteCount
    }

    /// Many clients may have asked before there was an estimate. A large reply that would have to wait is dropped then,
    /// to free its memory, and its request runs again with a reservation.
    ///
    /// - Returns: the bytes to reserve; nil to keep the reply, as one with a cursor is, which would be left behind.
    func bytesToRunAgain(_ request: ClientRequest, after reply: Document, on connection: ClientConnection) -> Int? {
        guard reply.byteCount > LargeMessages.byteCount, connection.replyUsage.reservedBytes == 0,
            total > Self.bytesMax, request.name == "find", reply["cursor"]?.asDocument?["id"]?.int64Exactly == 0
        else { return nil }
        return noteSize(of: reply, to: request)
    }

    /// Reserves the memory to encode a large reply. A connection that has reserved an estimate does not wait again.
    func reserve(toEncode reply: Document, to request: ClientRequest, on connection: ClientConnection) async {
        let byteCount = noteSize(of: reply, to: request)
        if connection.replyUsage.reservedBytes > 0 {
            add(byteCount - exchange(&connection.replyUsage.reservedBytes, with: byteCount))
        } else {
            _ = await reserve(byteCount, on: connection, until: .distantFuture)
        }
    }

    /// - Returns: what the reply takes while it is encoded: itself, and the message that is made of it.
    private func noteSize(of reply: Document, to request: ClientRequest) -> Int {
        let byteCount = 2 * reply.byteCount
        if let namespace = request.namespace { estimates[namespace] = (byteCount, .now()) }
        return byteCount
    }

    /// Waits until the node is within its limit, and reserves the bytes until ``release(_:)``.
    ///
    /// - Returns: false, with nothing reserved, if the deadline came first.
    func reserve(_ byteCount: Int, on connection: ClientConnection, until deadline: NIODeadline) async -> Bool {
        if waiters.isEmpty, total <= Self.bytesMax {
            add(byteCount)
        } else {
            let isGranted = await withCheckedContinuation { continuation in
                waiters.append(Waiter(byteCount: byteCount, deadline: deadline, continuation: continuation))
                if waiters.count == 1 { resumeWaiters() }
            }
            guard isGranted else { return false }
        }
        connection.replyUsage.reservedBytes = byteCount
        return true
    }

    func release(_ connection: ClientConnection) {
        guard connection.replyUsage.reservedBytes > 0 else { return }
        add(-exchange(&connection.replyUsage.reservedBytes, with: 0))
    }

    /// Polls while anybody waits, because the memory may become free on any loop.
    private func resumeWaiters() {
        let now = NIODeadline.now()
        let late = waiters.filter { $0.deadline <= now }
        waiters.removeAll { $0.deadline <= now }
        for waiter in late { waiter.continuation.resume(returning: false) }
        while total <= Self.bytesMax, let waiter = waiters.popFirst() {
            add(waiter.byteCount)
            waiter.continuation.resume(returning: true)
        }
        if !waiters.isEmpty { clock.schedule(afterNanoseconds: 5_000_000, resumeWaiters) }
    }

    // MARK: - Buffered replies

    /// To be called when a connection's buffer may have grown or shrunk.
    func noteBuffer(of connection: ClientConnection) {
        measure(connection)
        if total > 2 * Self.bytesMax { closeStalledReaders() }
    }

    private func measure(_ connection: ClientConnection) {
        let isBlocked = !connection.isClosed && !connection.isWritable
        // A channel that has just been closed holds nothing.
        var bytes = isBlocked ? (try? connection.channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0 : 0
        if isBlocked, let longAnswers = connection.longAnswers {
            bytes += longAnswers.byteCount
            if longAnswers.waitsForLoop { connection.replyUsage.progressAt = .now() }
        }
        let former = connection.replyUsage.bufferedBytes
        guard bytes != former else { return }
        if bytes < former || former == 0 { connection.replyUsage.progressAt = .now() }
        connection.replyUsage.bufferedBytes = bytes
        add(bytes - former)
    }

    /// Those that hold most go first.
    private func closeStalledReaders() {
        let blocked = connections.all.filter { $0.replyUsage.bufferedBytes > 0 }
        for connection in blocked.sorted(by: { $0.replyUsage.bufferedBytes > $1.replyUsage.bufferedBytes }) {
            guard connection.replyUsage.bufferedBytes > 0, total > Self.bytesMax else { return }
            measure(connection)
            let isStalled = NIODeadline.now() - connection.replyUsage.progressAt >= Self.stallTime
            guard isStalled || total > 2 * Self.bytesMax else { continue }
            let bytes = exchange(&connection.replyUsage.bufferedBytes, with: 0)
            shared.logger.warning(
                "closed the connection of a client that does not take its answers",
                metadata: ["client": "\(connection.remote)", "bytes": "\(bytes)"])
            add(-bytes)
            connection.channel.close(promise: nil)
        }
    }
}
