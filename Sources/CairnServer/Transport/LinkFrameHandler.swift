import CairnScheduling
import NIOCore

/// Cuts a peer connection's bytes into frames and hands them on, on the channel's event loop.
final class LinkFrameHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private var pending = ByteBuffer()
    /// What has come of the payload of a long Raft frame, and how many bytes of it are missing.
    private var gathered: [UInt8] = []
    private var missing = 0
    private let onFrame: (LinkFrame, any Channel) throws -> Void
    private let onPause: () -> Void
    private let onClose: ((any Error)?) -> Void
    private var failure: (any Error)?

    /// - Parameters:
    ///   - onFrame: called for each frame in order; what it throws closes the connection.
    ///   - onPause: called when there is no more to read for now.
    ///   - onClose: called once, with the reason when there is one.
    init(
        onFrame: @escaping (LinkFrame, any Channel) throws -> Void, onPause: @escaping () -> Void = {},
        onClose: @escaping ((any Error)?) -> Void
    ) {
        self.onFrame = onFrame
        self.onPause = onPause
        self.onClose = onClose
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        LoopScheduler.current?.beginWork()
        var bytes = unwrapInboundIn(data)
        do {
            if missing > 0, let frame = gather(&bytes) { try onFrame(frame, context.channel) }
            if pending.readableBytes == 0 {
                pending = bytes
            } else {
                pending.writeBuffer(&bytes)
            }
            while let frame = try LinkFrame.take(from: &pending) { try onFrame(frame, context.channel) }
            if pending.readableBytes == 0 {
                pending = ByteBuffer()
            } else {
                pending.discardReadBytes()
                makeRoom()
            }
        } catch {
            failure = error
            context.close(promise: nil)
        }
    }

    /// Takes memory for all of a long frame once a good part of it is there, so that it is not copied as it grows. What
    /// was only announced costs nothing.
    private func makeRoom() {
        guard let byteCount = LinkFrame.byteCount(announcedIn: pending), byteCount > pending.capacity,
            pending.readableBytes >= byteCount / Self.shareForRoom
        else { return }
        let kind = pending.getInteger(at: pending.readerIndex + LinkFrame.headerByteCount - 1, as: UInt8.self)
        guard byteCount > LargeMessages.byteCount, kind == LinkFrameKind.raft.rawValue else {
            return pending.reserveCapacity(byteCount)
        }
        // It has to keep its place among the frames, so no other thread can copy it out of the buffer later.
        var begun = pending
        pending = ByteBuffer()
        begun.moveReaderIndex(forwardBy: LinkFrame.headerByteCount)
        missing = byteCount - LinkFrame.headerByteCount
        gathered.reserveCapacity(missing)
        _ = gather(&begun)
    }

    /// Takes what belongs to the long frame off `bytes`.
    ///
    /// - Returns: the frame, once it is whole.
    private func gather(_ bytes: inout ByteBuffer) -> LinkFrame? {
        LongFrames.notePiece()
        let count = min(missing, bytes.readableBytes)
        gathered.append(contentsOf: bytes.readableBytesView.prefix(count))
        bytes.moveReaderIndex(forwardBy: count)
        missing -= count
        guard missing == 0 else { return nil }
        defer { gathered = [] }
        return LinkFrame(kind: .raft, payload: ByteBuffer(), gathered: gathered)
    }

    private static let shareForRoom = 8

    func channelReadComplete(context: ChannelHandlerContext) {
        onPause()
        context.fireChannelReadComplete()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        failure = error
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        onClose(failure)
        context.fireChannelInactive()
    }
}
