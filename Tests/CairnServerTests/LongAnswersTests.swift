import NIOCore
import NIOEmbedded
import Testing

@testable import CairnScheduling
@testable import CairnServer

@Suite struct LongAnswersTests {
    /// A connection that is to send a short answer, a long one of four pieces and a short one, and then to end.
    private struct Sending {
        let channel = EmbeddedChannel()
        let connection: ClientConnection
        let long = (0..<4 * LongAnswers.pieceBytes).map { UInt8($0 % 251) }
        private let scheduler: LoopScheduler

        init() throws {
            channel.connect(to: try SocketAddress(ipAddress: "127.0.0.1", port: 1), promise: nil)
            scheduler = LoopScheduler(eventLoop: channel.eventLoop)
            connection = ClientConnection(id: ConnectionID(rawValue: 1), channel: channel)
            connection.append([1])
            connection.send(LongAnswers.pieces(of: [long[...]]), in: scheduler) {}
            connection.append([2])
            connection.finish()
        }

        /// What has left by the end of the next turn.
        func turn() throws -> [UInt8] {
            channel.embeddedEventLoop.advanceTime(by: scheduler.resumeDelay)
            connection.writabilityChanged()
            var bytes: [UInt8] = []
            while let sent = try channel.readOutbound(as: ByteBuffer.self) { bytes += sent.readableBytesView }
            return bytes
        }
    }

    @Test func F09_aLongAnswerLeavesAPieceATurnAndKeepsItsPlace() throws {
        let sending = try Sending()
        var sent: [UInt8] = []
        for pieces in 1...4 {
            sent += try sending.turn()
            #expect(sent.count == 1 + pieces * LongAnswers.pieceBytes)
            #expect(sending.connection.longAnswers?.byteCount == sending.long.count + 2 - sent.count)
            #expect(sending.channel.isActive && !sending.connection.isReady)
        }
        sent += try sending.turn()
        let isWhole = sent == [1] + sending.long + [2]
        #expect(isWhole && !sending.channel.isActive)
    }

    @Test func F07_theRestIsFreedWhenTheClientLeaves() throws {
        let sending = try Sending()
        _ = try sending.turn()
        sending.channel.close(promise: nil)
        _ = try sending.turn()
        #expect(sending.connection.longAnswers == nil)
    }
}
