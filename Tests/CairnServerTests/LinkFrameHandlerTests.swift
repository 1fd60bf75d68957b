import CairnScheduling
import NIOCore
import NIOPosix
import Testing

@testable import CairnServer

@Suite struct LinkFrameHandlerTests {
    @Test func whatAPeersFrameSetsOffCountsForTheTurn() async throws {
        let observer = LoopScheduler.Observer()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: observer)
        let eventLoop = group.next()
        let scheduler = try await eventLoop.submit {
            let scheduler = LoopScheduler(eventLoop: eventLoop)
            observer.observe(scheduler)
            return NIOLoopBound(scheduler, eventLoop: eventLoop)
        }.get()
        let wasOver = eventLoop.makePromise(of: Bool.self)
        let listener = try await ServerBootstrap(group: group).childChannelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                let handler = LinkFrameHandler(
                    onFrame: { _, _ in
                        let later = monotonicNanoseconds() + 2 * LoopScheduler.timeSliceNanoseconds
                        wasOver.succeed(scheduler.value.isSliceSpent(at: later))
                    }, onClose: { _ in })
                try channel.pipeline.syncOperations.addHandler(handler)
            }
        }.bind(host: "127.0.0.1", port: 0).get()
        let peer = try await ClientBootstrap(group: group).connect(to: #require(listener.localAddress)).get()
        try await peer.writeAndFlush(LinkFrame.buffer(kind: .ping, payload: [])).get()
        #expect(try await wasOver.futureResult.get())
        try await group.shutdownGracefully()
    }
}
