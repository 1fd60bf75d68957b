import CairnBSON
import CairnWire
import NIOCore
import NIOPosix
import Testing

@testable import CairnServer

/// Thousands of connections that come, ask and go at once.
@Suite struct RushTests {
    @Test(arguments: [(100, true), (2_000, true), (5_000, false)] as [(UInt64, Bool)])
    func F08_connectionsInQuickSuccessionAreAHerd(microsecondsBetween: UInt64, isHerd: Bool) {
        var (watch, now) = (HerdWatch(), UInt64(0))
        for _ in 1...200 {
            now += microsecondsBetween * 1_000
            watch.rush.noteConnection(at: now)
        }
        #expect(watch.hasHerd(at: now) == isHerd)
        #expect(!watch.hasHerd(at: now + RushWatch.memoryNanoseconds))
    }

    @Test(arguments: [(.seconds(60), true), (.milliseconds(1), false), (nil, false)] as [(TimeAmount?, Bool)])
    func F08_aPortAcceptsBehindTheStepsThatWaitUnlessTheyTakeTooLong(pauseMax: TimeAmount?, waits: Bool) async throws {
        let observer = LoopTurns.Observer()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: observer)
        let eventLoop = group.next()
        let (count, stepsOfEach) = (40, 50)
        let stepsWaiting = NIOLoopBoundBox.makeBoxSendingValue((now: 0, most: 0, done: 0), eventLoop: eventLoop)
        let done = eventLoop.makePromise(of: Int.self)
        try await eventLoop.submit {
            let turns = LoopTurns(eventLoop: eventLoop, histogram: HoldHistogram())
            observer.observe(turns, of: eventLoop)
            for _ in 0..<RushWatch.countMin { turns.herdWatch.rush.noteConnection(at: .max / 2) }
            turns.herdWatch.noteStep(from: 0, to: .max / 2, waiting: 1_000)
        }.get()
        let port = try await Acceptor(backlog: 64, door: nil, pauseMax: pauseMax)
            .bind(SocketEndpoint(host: "127.0.0.1", port: 0), group: group) { _ in
                stepsWaiting.value.now += stepsOfEach
                stepsWaiting.value.most = max(stepsWaiting.value.most, stepsWaiting.value.now)
                // As a handshake would, each leaves the loop more to do than a share has room for.
                for _ in 0..<stepsOfEach {
                    LoopTurns.admit(isUrgent: false) {
                        let end = NIODeadline.now() + .microseconds(200)
                        while NIODeadline.now() < end {}
                        stepsWaiting.value.now -= 1
                        stepsWaiting.value.done += 1
                        if stepsWaiting.value.done == count * stepsOfEach { done.succeed(stepsWaiting.value.most) }
                    }
                }
            }
        // On the port's own loop, so that all are in the kernel's queue at once.
        let address = try #require(port.localAddress)
        let clients = try await eventLoop.flatSubmit {
            let connected = (0..<count).map { _ in ClientBootstrap(group: eventLoop).connect(to: address) }
            return EventLoopFuture.whenAllSucceed(connected, on: eventLoop)
        }.get()
        let most = try await done.futureResult.get()
        #expect((most <= 8 * stepsOfEach) == waits, "\(most) steps waited")
        for channel in clients + [port] { try await channel.close() }
        try await group.shutdownGracefully()
    }

    @Test func F08_aShortMessageWaitsInTheLaneOfItsRequest() throws {
        func message(_ filter: Document) -> [UInt8] {
            OpMsg(body: ["find": "c", "filter": .document(filter), "$db": "d"]).encoded(requestID: 1, responseTo: 0)
        }
        func lane(_ bytes: [UInt8]) -> Lane { Lane(of: bytes[...], CommandTable()) }
        let short = message(["_id": 1])
        let long = message(["text": .text(String(repeating: "x", count: Lane.glanceBytesMax))])
        let own = Lane.command("find", database: "d", collection: "c", isByID: true)
        #expect(lane(short) == own)
        #expect(lane(try OpCompressed.pack(short, with: .snappy)) == own)
        #expect(lane(long) == .arrivals)
        // It is short only until it is unpacked.
        #expect(lane(try OpCompressed.pack(long, with: .snappy)) == .arrivals)
        #expect(lane(short.dropLast() + [1]) == .arrivals)
    }
}
