import CairnScheduling
import DequeModule
import NIOCore

/// Sends the long requests or answers of one peer connection, one at a time and in pieces, so that short ones wait for
/// one piece and not for tens of megabytes. Lives on the channel's loop.
///
/// The payload of a ``LinkFrameKind/piece`` is `call u64 LE ‖ bytes of the whole u32 LE ‖ the next bytes`.
final class LongCalls {
    static let pieceBytes = 256 << 10

    private let channel: any Channel
    /// What is sent whole to a peer that takes no pieces.
    private let kind: LinkFrameKind
    private let isWanted: (_ call: UInt64) -> Bool
    /// Not encoded yet, so they cost no memory beyond what their callers or the cache hold.
    private var waiting: Deque<(call: UInt64, encode: @Sendable () -> [UInt8])> = []
    private var encoded: Deque<(call: UInt64, bytes: [UInt8])> = []
    /// How many are encoded or being encoded: the one that leaves, and the next.
    private var underWay = 0

    init(_ kind: LinkFrameKind, over channel: any Channel, isWanted: @escaping (UInt64) -> Bool = { _ in true }) {
        self.kind = kind
        self.channel = channel
        self.isWanted = isWanted
    }

    /// - Parameter encode: runs on another thread.
    func send(_ call: UInt64, _ encode: @escaping @Sendable () -> [UInt8]) {
        waiting.append((call, encode))
        encodeNext()
    }

    private func encodeNext() {
        while underWay < 2, let (call, encode) = waiting.popFirst() {
            guard isWanted(call) else { continue }
            underWay += 1
            let (bound, loop) = (NIOLoopBound(self, eventLoop: channel.eventLoop), channel.eventLoop)
            WorkerPools.offload {
                let bytes = encode()
                loop.execute {
                    bound.value.encoded.append((call, bytes))
                    if bound.value.encoded.count == 1 { bound.value.write(from: 0) }
                }
            }
        }
    }

    /// Gives the socket a piece, and the next one when it has taken that. A write that fails ends the connection.
    private func write(from start: Int) {
        guard let (call, bytes) = encoded.first else { return }
        let end = min(start + Self.pieceBytes, bytes.count)
        let frame =
            end - start == bytes.count
            ? LinkFrame.buffer(kind: kind, call: call, payload: bytes) : Self.piece(start..<end, of: bytes, call: call)
        let loop = channel.eventLoop
        channel.writeAndFlush(frame).assumeIsolated().whenSuccess { [self] in
            LoopScheduler.yieldOnce(on: loop) { [self] in
                guard end == bytes.count else { return write(from: end) }
                encoded.removeFirst()
                underWay -= 1
                encodeNext()
                write(from: 0)
            }
        }
    }

    private static func piece(_ range: Range<Int>, of bytes: [UInt8], call: UInt64) -> ByteBuffer {
        var payload = ByteBuffer(integer: UInt32(bytes.count), endianness: .little)
        payload.writeBytes(bytes[range])
        var frame = ByteBuffer()
        LinkFrame.append(kind: .piece, call: call, payload: payload.readableBytesView, to: &frame)
        return frame
    }
}

/// Puts together what ``LongCalls`` has cut.
struct CallPieces {
    private var begun: (call: UInt64, byteCount: Int)?
    private var bytes: [UInt8] = []

    /// - Returns: the request or answer, once it is whole.
    /// - Throws: when the piece does not continue those before it.
    mutating func add(_ piece: ByteBuffer) throws(LinkFrameError) -> (call: UInt64, bytes: [UInt8])? {
        var piece = piece
        guard let (call, length) = piece.readMultipleIntegers(endianness: .little, as: (UInt64, UInt32).self) else {
            throw .strayPiece
        }
        let byteCount = Int(length)
        guard byteCount <= LinkFrame.byteCountMax else { throw .lengthOutOfBounds(byteCount) }
        guard begun ?? (call, byteCount) == (call, byteCount), bytes.count + piece.readableBytes <= byteCount else {
            throw .strayPiece
        }
        begun = (call, byteCount)
        // Pages that were only announced are never touched, and cost nothing.
        bytes.reserveCapacity(byteCount)
        bytes.append(contentsOf: piece.readableBytesView)
        guard bytes.count == byteCount else { return nil }
        defer { self = CallPieces() }
        return (call, bytes)
    }
}
