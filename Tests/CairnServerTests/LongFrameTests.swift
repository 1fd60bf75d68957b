import CairnTestSupport
import NIOCore
import NIOEmbedded
import Testing

@testable import CairnServer

@Suite struct LongFrameTests {
    @Test(arguments: [4_099, 65_536, 1_500_009, 5_000_000])
    func F02_longRaftFramesKeepTheirPlacesHoweverTheyAreCut(pieceBytes: Int) throws {
        var random = SeededGenerator(seed: 5)
        let payloads = [1_500_000, 10, 1_200_000, 1_100_000, 0, 70_000].map { random.bytes($0) }
        var stream = ByteBuffer()
        for payload in payloads {
            stream.writeImmutableBuffer(LinkFrame.raftHeader(payloadCount: payload.count))
            stream.writeBytes(payload)
        }
        var received: [[UInt8]] = []
        let channel = EmbeddedChannel(
            handler: LinkFrameHandler(onFrame: { frame, _ in received.append(Array(frame.bytes)) }, onClose: { _ in }))
        while stream.readableBytes > 0, let piece = stream.readBytes(length: min(pieceBytes, stream.readableBytes)) {
            try channel.writeInbound(ByteBuffer(bytes: piece))
        }
        let isSame = received == payloads
        #expect(isSame, "lengths: \(received.map(\.count))")
    }
}
