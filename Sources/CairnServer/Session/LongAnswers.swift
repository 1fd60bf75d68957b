import CairnScheduling
import DequeModule
import NIOCore

/// Hands the long answers of one client to its channel a piece at a time, between the loop's other work.
///
/// Given a whole answer, TLS encrypts it in one go, and the socket of a quick client takes megabytes in one call. With
/// many such clients, everybody else would wait for all of that in each loop iteration.
final class LongAnswers {
    static let pieceBytes = 256 << 10

    private let channel: any Channel
    private let scheduler: LoopScheduler
    private let onProgress: () -> Void
    private var pieces: Deque<(bytes: ByteBuffer, promise: EventLoopPromise<Void>?)> = []
    /// Of the pieces that the channel does not have yet.
    private(set) var byteCount = 0
    /// Whether it is the loop, and not the client, for which the next piece waits.
    private(set) var waitsForLoop = false

    var isEmpty: Bool { pieces.isEmpty }

    /// Begins in the next iteration, and serves until it ``isEmpty``.
    ///
    /// - Parameter onProgress: called whenever the channel has been given more.
    init(for channel: any Channel, _ scheduler: LoopScheduler, onProgress: @escaping () -> Void) {
        (self.channel, self.scheduler, self.onProgress) = (channel, scheduler, onProgress)
        waitForLoop()
    }

    /// Copies an answer. Each piece's memory is free as soon as it is sent.
    static func pieces(of parts: [ArraySlice<UInt8>]) -> [ByteBuffer] {
        parts.flatMap { part in
            stride(from: part.startIndex, to: part.endIndex, by: pieceBytes).map { start in
                ByteBuffer(bytes: part[start..<min(start + pieceBytes, part.endIndex)])
            }
        }
    }

    func append(_ bytes: ByteBuffer, promise: EventLoopPromise<Void>? = nil) {
        pieces.append((bytes, promise))
        byteCount += bytes.readableBytes
    }

    private func waitForLoop() {
        waitsForLoop = true
        scheduler.yield(handOver)
    }

    private func handOver() {
        waitsForLoop = false
        // A closed channel refuses all the rest at no cost.
        var budget = channel.isActive ? Self.pieceBytes : .max
        var written: EventLoopFuture<Void>?
        while budget > 0, let (bytes, promise) = pieces.popFirst() {
            budget -= bytes.readableBytes
            byteCount -= bytes.readableBytes
            written = channel.write(bytes)
            written?.cascade(to: promise)
        }
        if !isEmpty { written?.assumeIsolated().whenComplete { [self] _ in waitForLoop() } }
        channel.flush()
        onProgress()
    }
}
