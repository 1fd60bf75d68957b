import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnRaft
import CairnReplication
import CairnSimulator
import CairnStorage
import CairnTestSupport
import Testing

@testable import CairnReplica
@testable import CairnRouter

/// Large writes are cut by the clock, and small ones are answered in between.
@Suite final class LargeWriteGateTests {
    private let clock = TestClock()
    private let group: TestGroup
    private let descriptor = CollectionDescriptor(
        id: CollectionID(100), uuid: Array(0..<16), database: "d", name: "c", placement: .spread,
        chunks: [Chunk(.all, group: 1)])
    private var sessions: UInt64 = 0
    /// The `n` of each write that was answered, in the order of the answers.
    private var answers: [Int64] = []

    init() throws {
        group = try TestGroup(
            GroupID(1), node: NodeID(rawValue: 1), clock: clock, disk: SimulatedFileSystem(seed: 1), cutsEarly: false)
        try group.becomeLeader()
        let request = GroupRequest(.installDescriptor, collection: descriptor.id, epoch: 1, body: descriptor.document)
        group.replica.execute(request) { _ in }
        try group.settle()
        clock.nanosecondsOfReading = 50_000
    }

    private func write(_ operation: GroupOperation, _ documents: [Document], budgetMilliseconds: UInt32 = 0) {
        sessions += 1
        let stamp = SessionStamp(sessionHigh: 1, sessionLow: sessions, transactionNumber: 1)
        var request = GroupRequest(operation, collection: descriptor.id, epoch: 1, session: stamp, documents: documents)
        request.budgetMilliseconds = budgetMilliseconds
        group.replica.execute(request) { self.answers.append((try? $0.get())?.body["n"]?.int64Exactly ?? -1) }
    }

    private func insert(_ ids: Range<Int>) { write(.insert, ids.map { ["_id": Value($0), "v": 0] }) }

    private func finish() throws {
        repeat { try group.settle() } while clock.advanceToNextTimer()
    }

    @Test func F01_aloneALargeWriteIsCutByTheClockAndNeverPauses() throws {
        insert(0..<1)
        try group.settle()
        let before = group.proposals
        insert(1..<401)
        try group.settle()
        #expect(answers == [1, 400])
        #expect((4...8).contains(group.proposals - before))
    }

    @Test(arguments: [GroupOperation.insert, .update])
    func F03_littleOfALargeWriteIsInTheLogAtATime(operation: GroupOperation) throws {
        clock.nanosecondsOfReading = 0
        var random = SeededGenerator(seed: 4)
        let documents: [Document] = (0..<100).map { ["_id": Value($0), "v": .binary(Binary(random.bytes(100_000)))] }
        if operation == .update {
            write(.insert, documents)
            try finish()
        }
        group.commits = false
        write(operation, operation == .insert ? documents : [["q": [:], "u": ["$inc": ["n": 1]], "multi": true]])
        try group.settle()
        #expect((1..<1_800_000).contains(group.uncommitted.reduce(0) { $0 + $1.payload.count }))
        group.commits = true
        try finish()
        #expect(answers.last == 100)
    }

    @Test(arguments: [1, 400], [false, true])
    func F12_aWriteToALeaderThatCommitsNothingEndsAfterItsTime(count: Int, isNewInOffice: Bool) throws {
        group.commits = false
        if isNewInOffice {
            try group.loseOffice(losingEntries: true)
            try group.becomeLeader()
        }
        write(.insert, (0..<count).map { ["_id": Value($0)] }, budgetMilliseconds: 5_000)
        insert(400..<401)
        for expected: [Int64] in [[], [-1]] {
            clock.schedule(afterNanoseconds: 4_000_000_000) { self.group.replica.tick() }
            try finish()
            #expect(answers == expected)
        }
        group.replica.checkInvariants()
        group.commits = true
        try finish()
        #expect(answers == [-1, 1])
        #expect(group.replica.isIdle)
    }

    @Test func F01_smallWritesAreAnsweredBetweenTheSlicesOfALargeOne() throws {
        insert(0..<400)
        for id in 400..<402 {
            insert(id..<id + 1)
            try group.turn()
        }
        try finish()
        #expect(answers == [1, 1, 400])
    }

    @Test func F01_slicesPauseWhileTheEngineIsBehindButNotForEver() {
        var gate = LargeWriteGate()
        gate.endSlice(pressure: 0.4, at: 0)
        #expect(!gate.isPaused)
        for (pressure, end) in [(0.4, 1), (0.9, LargeWriteGate.pauseNanosecondsMax)] {
            gate.endSlice(pressure: 0.5, at: 0)
            gate.endSlice(pressure: 0.9, at: end - 1)
            gate.poll(pressure: 0.9, at: end - 1)
            #expect(gate.isPaused && !gate.takesLargeDocument(at: end - 1) { _ in false })
            gate.poll(pressure: pressure, at: end)
            #expect(!gate.isPaused)
        }
    }

    @Test func F12_aStepOfACopyWaitsWhileTheEngineIsBehindAndAClientsWriteDoesNot() throws {
        let engine = group.replica.database.engine
        for id in 0..<2 {
            insert(id..<id + 1)
            try finish()
            engine.requestFlush()
        }
        try #require(engine.writePressure == LargeWriteGate.pressureMax)
        let began = clock.nanoseconds
        let step = GroupRequest(
            .insert, collection: descriptor.id, epoch: 1, body: WriteBody(makesWay: true).document,
            documents: [["_id": 10], ["_id": 11]])
        var waited: UInt64?
        group.replica.execute(step) { _ in waited = self.clock.nanoseconds - began }
        insert(2..<3)
        try group.settle()
        #expect(answers == [1, 1, 1] && waited == nil)
        try finish()
        #expect(try #require(waited) >= LargeWriteGate.pauseNanosecondsMax)
    }

    @Test func F03_aStatementThatIsCutByTheClockChangesEachDocumentOnce() throws {
        insert(0..<400)
        try finish()
        let before = group.proposals
        write(.update, [["q": [:], "u": ["$inc": ["v": 1]], "multi": true]])
        try finish()
        #expect(group.proposals - before > 3)
        write(.delete, [["q": ["v": 1], "limit": 0]])
        try finish()
        #expect(answers == [400, 400, 400])
    }

    @Test func F12_aLoadShowsInTheDocumentsBeforeAnyTableHasGrown() throws {
        insert(0..<400)
        try finish()
        let database = group.replica.database
        let each = (["_id": Value(0), "v": 0] as Document).byteCount
        #expect(database.documentBytes(of: descriptor.id) == UInt64(400 * each))
        #expect(database.collections(largerThan: 100).isEmpty)
    }

    /// Leaves everything in tables, and nothing in memory.
    private func restart() throws {
        try finish()
        try group.loseOffice(losingEntries: false)
        try group.forgetBlocks()
        try group.becomeLeader()
    }

    @Test func F10_oldVersionsOfOneDocumentDoNotMakeACollectionLarge() throws {
        // Totals outlast a term only in a group that has recorded its level.
        group.replica.database.record(Level.known.upperBound)
        var random = SeededGenerator(seed: 3)
        for _ in 0..<3 {
            write(.update, [["q": ["_id": 0], "u": ["v": .binary(Binary(random.bytes(1_000)))], "upsert": true]])
            try restart()
        }
        write(.update, [["q": ["_id": 0], "u": [:]]])
        try finish()
        #expect(group.replica.database.collections(largerThan: 500).count == 1)
        #expect(group.replica.outgrown(500).isEmpty)
        insert(1..<100)
        try finish()
        #expect(group.replica.outgrown(500).count == 1)
    }

    @Test(arguments: [GroupOperation.buildIndex, .expireSessions])
    func F06_whatANodeAsksOfItselfHasItsBlocksFetchedByTheReaders(operation: GroupOperation) throws {
        for id in 0..<400 { insert(id..<id + 1) }
        try finish()
        var indexed = descriptor
        indexed.epoch = 2
        indexed.nextIndexID = 2
        indexed.indexes = [IndexDescriptor(id: IndexID(1), name: "v_1", key: ["v": 1])]
        group.replica.execute(
            GroupRequest(.installDescriptor, collection: indexed.id, epoch: 2, body: indexed.document)
        ) { _ in }
        try restart()
        let collection = operation == .buildIndex ? indexed.id : .system
        let request = GroupRequest(operation, collection: collection, epoch: 2, body: ["index": 1])
        let (database, context) = (group.replica.database, clock.context)
        guard case .deferred(let read) = database.evaluate(request, context, mode: .cacheOnly).outcome else {
            Issue.record("nothing had to be read")
            return
        }
        let before = database.engine.statistics.cacheMisses
        _ = read.run()
        let prepared = database.engine.statistics.cacheMisses
        _ = database.evaluate(request, context)
        #expect(prepared - before > 5)
        #expect(database.engine.statistics.cacheMisses - prepared <= 1)
    }

    @Test func aWriteBetweenItsSlicesHearsOfTheLossOfOffice() throws {
        insert(0..<400)
        insert(400..<401)
        while answers.isEmpty { try #require(try group.turn()) }
        try group.loseOffice(losingEntries: true)
        #expect(answers == [1, -1])
        #expect(group.replica.isIdle)
    }

    @Test(arguments: [true, false])
    func F02_aLargeDocumentWaitsUntilEveryFollowerHasTheLastOneButNotForEver(catchesUp: Bool) throws {
        var random = SeededGenerator(seed: 2)
        let noise = Value.binary(Binary(random.bytes(GroupRequest.largeDocumentBytes)))
        group.hasSlowFollower = true
        let began = clock.nanoseconds
        for id in 0..<2 {
            write(.insert, [["_id": Value(id), "noise": noise]])
            try group.settle()
        }
        #expect(answers == [1])
        group.hasSlowFollower = !catchesUp
        try finish()
        #expect(answers == [1, 1])
        #expect((clock.nanoseconds - began < LargeWriteGate.followerPatienceNanoseconds) == catchesUp)
    }

    @Test func F01_aSmallWriteDoesNotWaitUntilOtherGroupsLeaveTheLogFree() throws {
        group.logBatchesInFlight = 3
        insert(0..<1)
        try group.settle()
        #expect(answers.isEmpty)
        clock.advance(nanoseconds: Proposer.heldBackNanosecondsMax)
        try group.settle()
        #expect(answers == [1])
    }

    private func insertLarge(_ id: Int, compresses: Bool = false) {
        var random = SeededGenerator(seed: 4)
        let bytes = compresses ? [UInt8](repeating: 1, count: 3 << 20) : random.bytes(3 << 20)
        group.replica.database.record(.safeguards)
        write(.insert, [["_id": Value(id), "bytes": .binary(Binary(bytes))]])
    }

    @Test func F02_aLargeDocumentThatCompressesIsOneEntry() throws {
        let before = group.proposals
        insertLarge(0, compresses: true)
        try group.settle()
        #expect(answers == [1] && group.proposals == before + 1)
        write(.update, [["q": ["_id": 0], "u": ["$set": ["v": 1]]]])
        try finish()
        #expect(answers == [1, 1] && group.proposals == before + 2)
    }

    private func copyDocument(_ id: Int, bytes: Int) {
        var random = SeededGenerator(seed: 5)
        let request = GroupRequest(
            .insert, collection: descriptor.id, epoch: 1, body: WriteBody(makesWay: true).document,
            documents: [["_id": Value(id), "bytes": .binary(Binary(random.bytes(bytes)))]])
        group.replica.execute(request) { self.answers.append((try? $0.get())?.body["n"]?.int64Exactly ?? -1) }
    }

    @Test func F12_aCopyPausesBesideClientsAndItsGroupIsNotIdleMeanwhile() throws {
        insert(0..<1)
        clock.nanosecondsOfReading = 0
        group.backgroundThrottle.noteStep(from: clock.nanoseconds - 1_000, to: clock.nanoseconds)
        for id in 1...2 { copyDocument(id, bytes: 500_000) }
        try group.settle()
        #expect(answers == [1] && !group.replica.isIdle)
        try finish()
        #expect(answers == [1, 1, 1] && group.replica.isIdle)
    }

    @Test func F02_smallWritesAreAnsweredBetweenThePiecesOfALargeDocument() throws {
        let before = group.proposals
        insertLarge(0)
        insert(1..<2)
        while answers.isEmpty { try #require(try group.turn()) }
        #expect(answers == [1] && group.replica.pendingRequests == 1)
        try finish()
        #expect(answers == [1, 1])
        #expect(group.proposals - before > 4)
    }

    @Test func F02_aShipmentThatIsInterruptedLeavesItsRoomAndNoPieces() throws {
        insertLarge(0)
        insert(1..<2)
        while answers.isEmpty { try #require(try group.turn()) }
        let sender = group.replica.context.queues.nextForSlice()
        sender?.isInterrupted = true
        group.replica.context.queues.enqueue(try #require(sender), until: .slice)
        try finish()
        #expect(answers == [1, -1] && group.replica.database.hasOrphanedPieces)
        group.replica.tick()
        #expect(!group.replica.database.hasOrphanedPieces)
        insertLarge(0)
        try finish()
        #expect(answers == [1, -1, 1])
    }

    @Test func F10_aWriteThatFindsTheReservationTakenKeepsItsPlace() throws {
        let queues = WaitQueues()
        let writes = (0..<3).map { _ in PendingRequest(GroupRequest(.update, collection: descriptor.id), 0) { _ in } }
        for write in writes { queues.enqueue(write, until: .reservation) }
        // Two have had the reservation, and come back from workers in the other order.
        for _ in 0..<2 { _ = queues.nextForReservation() }
        queues.enqueue(writes[1], until: .reservation)
        queues.enqueue(writes[0], until: .reservation)
        #expect(queues.forReservation.map(ObjectIdentifier.init) == writes.map(ObjectIdentifier.init))
    }

    @Test func F02_longRequestsLeaveRoomForShortOnes() {
        var options = DataGroupOptions()
        options.requestBytesMax = 1 << 20
        let queues = WaitQueues()
        func admitted(of length: Int) -> Int {
            let document: Document = ["text": Value(String(repeating: "x", count: length))]
            let request = GroupRequest(.insert, collection: descriptor.id, epoch: 1, documents: [document])
            return (0..<1_000).count { _ in queues.admit(PendingRequest(request, 0) { _ in }, within: options) }
        }
        #expect(admitted(of: 20_000) == 52)
        #expect((100..<120).contains(admitted(of: 1_000)))
    }
}
