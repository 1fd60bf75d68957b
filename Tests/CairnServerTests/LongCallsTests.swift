import CairnTestSupport
import NIOCore
import NIOPosix
import Testing

@testable import CairnServer

@Suite struct LongCallsTests {
    /// Sends the messages over loopback. The other end pings at the first frame, and a pong is sent when that arrives.
    private func frames(of messages: [[UInt8]]) async throws -> [LinkFrame] {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let (stream, sink) = AsyncStream.makeStream(of: LinkFrame.self)
        let answerOnce: @Sendable (any Channel, LinkFrameKind) -> EventLoopFuture<Void> = { channel, kind in
            loop.makeCompletedFuture {
                var isFirst = true
                try channel.pipeline.syncOperations.addHandler(
                    LinkFrameHandler(
                        onFrame: { frame, channel in
                            if isFirst {
                                channel.writeAndFlush(LinkFrame.buffer(kind: kind, payload: []), promise: nil)
                            }
                            isFirst = false
                            if kind == .ping { sink.yield(frame) }
                        }, onClose: { _ in sink.finish() }))
            }
        }
        let server = try await ServerBootstrap(group: loop).childChannelInitializer { answerOnce($0, .ping) }
            .bind(host: "127.0.0.1", port: 0).get()
        defer { server.close(promise: nil) }
        let client = try await ClientBootstrap(group: loop).channelInitializer { answerOnce($0, .pong) }
            .connect(to: try #require(server.localAddress)).get()
        defer { client.close(promise: nil) }
        loop.execute {
            let calls = LongCalls(.request, over: client) { $0 != .max }
            calls.send(.max) { [1] }
            for (call, message) in messages.enumerated() { calls.send(UInt64(call)) { message } }
        }
        var frames: [LinkFrame] = []
        var missing = messages.reduce(0) { $0 + $1.count }
        for await frame in stream {
            frames.append(frame)
            if frame.kind != .pong { missing -= frame.payload.readableBytes - (frame.kind == .piece ? 12 : 8) }
            if missing <= 0 { break }
        }
        return frames
    }

    @Test func F02_aShortFrameOvertakesLongOnesWhichArriveWhole() async throws {
        var random = SeededGenerator(seed: 1)
        let noise = random.bytes(100_003)
        let messages = [200, 170, 11].map { repeatElement(noise, count: $0).reduce(into: [UInt8]()) { $0 += $1 } }
        var pieces = CallPieces()
        var whole: [UInt64: [UInt8]] = [:]
        var wholeBeforePong: Int?
        for frame in try await frames(of: messages) {
            if frame.kind == .pong {
                wholeBeforePong = whole.count
            } else if let (call, bytes) = try pieces.add(frame.payload) {
                whole[call] = bytes
            }
        }
        let isSame = whole == [0: messages[0], 1: messages[1], 2: messages[2]]
        #expect(isSame && wholeBeforePong == 0)
    }

    /// - Parameter isNear: no round trip takes less than nothing, and none here an hour.
    @Test(arguments: [true, false]) func F04_theKernelGathersLittleOfWhatANearPeerSends(isNear: Bool) async throws {
        let group = MultiThreadedEventLoopGroup.singleton
        let server = try await ServerBootstrap(group: group).bind(host: "127.0.0.1", port: 0).get()
        defer { server.close(promise: nil) }
        let client = try await ClientBootstrap(group: group).connect(to: try #require(server.localAddress)).get()
        defer { client.close(promise: nil) }
        let before = try await client.getOption(.socketOption(.so_rcvbuf)).get()
        try await LargeMessages.boundUnread(in: client, ifWithin: isNear ? .hours(1) : .zero).get()
        let after = try await client.getOption(.socketOption(.so_rcvbuf)).get()
        #expect(isNear ? after != before && after <= 2 * LargeMessages.unreadBytesMax : after == before)
    }

    @Test func randomPiecesGiveAnErrorOrAMessageOfTheAnnouncedLength() {
        var random = SeededGenerator(seed: 2)
        var pieces = CallPieces()
        var sent: [UInt8] = []
        var wholes = 0
        for _ in 0..<20_000 {
            let call: UInt64 = random.oneIn(9) ? random.next() : 1
            let length: UInt32 = random.oneIn(9) ? .random(in: 0 ... .max, using: &random) : 6
            var piece = ByteBuffer()
            piece.writeMultipleIntegers(call, length, endianness: .little)
            piece.writeBytes(random.bytes(.random(in: 0...4, using: &random)))
            if random.oneIn(9) { piece.moveWriterIndex(to: .random(in: 0...piece.writerIndex, using: &random)) }
            sent += piece.readableBytesView.dropFirst(12)
            do {
                guard let whole = try pieces.add(piece) else { continue }
                #expect(whole.call == call && whole.bytes == sent && sent.count == length)
                wholes += 1
            } catch {
                // The connection ends, and the next one begins from nothing.
                pieces = CallPieces()
            }
            sent = []
        }
        #expect(wholes > 100)
    }

    @Test(arguments: [(2, 10, 1), (1, 11, 1), (1, 10, 7), (1, .max, 1)] as [(UInt64, UInt32, Int)])
    func aPieceThatDoesNotContinueTheFirstIsRefused(call: UInt64, length: UInt32, count: Int) throws {
        func piece(_ call: UInt64, _ length: UInt32, _ count: Int) -> ByteBuffer {
            var piece = ByteBuffer()
            piece.writeMultipleIntegers(call, length, endianness: .little)
            piece.writeRepeatingByte(0, count: count)
            return piece
        }
        var pieces = CallPieces()
        #expect(try pieces.add(piece(1, 10, 4)) == nil)
        #expect(throws: LinkFrameError.self) { try pieces.add(piece(call, length, count)) }
        #expect(throws: LinkFrameError.self) { try pieces.add(ByteBuffer(repeating: 0, count: 11)) }
    }
}
