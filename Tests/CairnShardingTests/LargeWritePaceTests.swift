import CairnBSON
import CairnDatabase
import CairnRaft
import CairnReplication
import CairnSimulator
import CairnStorage
import CairnTestSupport
import Testing

@testable import CairnReplica
@testable import CairnSharding

/// Large writes are cut by the clock, and pause while somebody else asks for little.
@Suite final class LargeWritePaceTests {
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
        // What its own client asked for before is no bystander.
        insert(0..<1)
        try group.settle()
        let before = group.proposals
        insert(1..<401)
        try group.settle()
        #expect(answers == [1, 400])
        #expect((4...8).contains(group.proposals - before))
    }

    @Test(arguments: [false, true]) func F01_sharesOfSeveralLargeWritesGatherUnlessSomebodyAsksForLittle(asks: Bool)
        throws
    {
        if asks { insert(-1..<0) }
        try group.settle()
        for start in [0, 1_000] { insert(start..<start + 1_000) }
        let before = group.proposals
        var turns = 0
        while try group.turn() { turns += 1 }
        #expect(answers.suffix(2) == [1_000, 1_000])
        let sharesOfEntry = Double(turns) / Double(group.proposals - before)
        #expect((asks ? 1...1.5 : 4.6...8.5).contains(sharesOfEntry))
    }

    @Test func F01_aSmallWriteSendsGatheredSharesOff() throws {
        for start in [0, 1_000] { insert(start..<start + 1_000) }
        try group.turn()
        #expect(group.replica.gathersShares)
        insert(-1..<0)
        for _ in 0..<2 { try group.turn() }
        #expect(answers == [1])
        try finish()
        #expect(answers == [1, 1_000, 1_000])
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
        #expect(group.replica.largeWritePace.underWay == 0)
    }

    @Test func F01_besideSmallRequestsSharesAreShortAndPauseWhileThoseGoOn() throws {
        let before = group.proposals
        insert(0..<400)
        for id in 400..<402 {
            insert(id..<id + 1)
            try group.settle()
        }
        #expect(answers == [1, 1])
        try finish()
        #expect(answers == [1, 1, 400])
        #expect(group.proposals - before > 12)
        #expect(group.replica.largeWritePace.underWay == 0)
    }

    @Test(arguments: [true, false])
    func F01_aLargeWriteStopsPausingOnceAThirdOfItsTimeIsOver(isInHurry: Bool) throws {
        write(.insert, (0..<400).map { ["_id": Value($0)] }, budgetMilliseconds: isInHurry ? 900 : 9_000)
        clock.advance(nanoseconds: 300_000_000)
        insert(400..<401)
        try group.settle()
        #expect(answers.contains(400) == isInHurry)
        try finish()
        #expect(answers.sorted() == [1, 400])
    }

    @Test(arguments: [10, 60] as [UInt64])
    func F01_afterARunOfSmallRequestsALargeWriteBeginsSlowly(gapMilliseconds: UInt64) throws {
        for id in 0..<20 {
            clock.advance(nanoseconds: gapMilliseconds * 1_000_000)
            insert(id..<id + 1)
            try group.settle()
        }
        let over = clock.nanoseconds + LargeWritePace.runNanoseconds
        insert(20..<420)
        try group.settle()
        #expect(answers.count == (gapMilliseconds == 10 ? 20 : 21))
        #expect(!group.replica.largeWritePace.hasBystander(at: over, groups: 1))
        try finish()
        #expect(answers.last == 400)
    }

    @Test(arguments: [(nil, true), (101, true), (100, false)] as [(UInt32?, Bool)])
    func F03_aRunOfAnotherLeadersEntriesCountsUnlessItMayBeOfALargeWrite(busy: UInt32?, counts: Bool) {
        let pace = LargeWritePace()
        let (start, gap) = (clock.nanoseconds, LargeWritePace.runNanoseconds / 5)
        if let busy { pace.noteShare(in: CollectionID(rawValue: busy), at: start) }
        pace.noteSmallEntry(writes: 2, to: descriptor.id, at: start)
        #expect(!pace.hasBystander(at: start + 1, groups: 6))
        pace.noteSmallEntry(writes: 2, to: descriptor.id, at: start + gap)
        #expect(pace.hasBystander(at: start + 2 * gap - 1, groups: 6) == counts)
        #expect(!pace.hasBystander(at: start + 2 * gap, groups: 6))
    }

    @Test(arguments: [(1, false, 1), (1, true, 5), (6, false, 5), (6, true, 5)] as [(Int, Bool, UInt64)])
    func F05_aPauseIsLongerDuringAFlush(groups: Int, isFlushing: Bool, shares: UInt64) {
        let pace = LargeWritePace()
        pace.underWay = 1
        pace.note(GroupRequest(.find, collection: descriptor.id, epoch: 1), to: GroupID(1), clock)
        let now = clock.nanoseconds
        let end = pace.pause(afterShareFrom: now - 1_000, to: now, bytes: 0, groups: groups, isFlushing: isFlushing)
        #expect(end == now + shares * 1_500)
    }

    @Test(arguments: [(1, 1_000, 1), (2, 1_000, 2), (6, 1_000, 3), (6, 2 << 20, 1)])
    func F03_aPauseCountsTheBytesOfTheOtherLeaders(groups: Int, bytes: Int, times: Int) {
        let pace = LargeWritePace()
        pace.underWay = 1
        pace.note(GroupRequest(.find, collection: descriptor.id, epoch: 1), to: GroupID(1), clock)
        let now = clock.nanoseconds
        let end = pace.pause(afterShareFrom: now, to: now, bytes: bytes, groups: groups)
        #expect(end == now + UInt64(times * bytes) * LargeWritePace.byteNanoseconds)
    }

    @Test(arguments: [3, 100]) func F01_aLargeWritePausesForAnotherLeadersEntryOfFewKeys(writes: Int) throws {
        let pace = group.replica.largeWritePace
        insert(0..<400)
        pace.noteSmallEntry(writes: writes, at: clock.nanoseconds)
        #expect(!pace.hasBystander(at: clock.nanoseconds, groups: 6))
        try group.settle()
        #expect(answers.isEmpty == (writes == 3))
        try finish()
        #expect(answers == [400])
    }

    @Test(arguments: [true, false])
    func F03_aSpreadWritePausesForAFollowersEntryUnlessThatMayBeOfALargeWrite(isOfLargeWrite: Bool) throws {
        let pace = group.replica.largeWritePace
        group.commits = false
        insert(0..<1)
        try group.settle()
        try group.loseOffice(losingEntries: false)
        pace.underWay = 1
        pace.noteShare(in: descriptor.id, at: clock.nanoseconds)
        if !isOfLargeWrite { clock.advance(nanoseconds: LargeWritePace.busyNanoseconds) }
        pace.noteShare(in: CollectionID(101), at: clock.nanoseconds)
        group.commits = true
        try group.settle()
        #expect(pace.hasBystander(at: clock.nanoseconds, groups: 6) == !isOfLargeWrite)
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
        let (database, context) = (group.replica.database, group.replica.context)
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

    @Test func F01_aPauseLastsUntilAShortRequestHasHadItsWay() throws {
        insert(0..<400)
        insert(400..<401)
        try group.settle()
        clock.awaitsShortRequest = true
        try finish()
        #expect(answers == [1])
        clock.awaitsShortRequest = false
        try finish()
        #expect(answers == [1, 400])
    }

    @Test(arguments: [3, 60]) func F11_queriesGiveWayOnceTheyTakeMuchOfTheLoop(before: Int) throws {
        insert(0..<10)
        try finish()
        clock.nanosecondsOfReading = CostlyReads.readNanosecondsMin * 2
        var found: [String] = []
        func find(by field: String) {
            let body = FindBody(filter: [field: 0], first: 1).document
            group.replica.execute(GroupRequest(.find, collection: descriptor.id, epoch: 1, body: body)) { _ in
                found.append(field)
            }
        }
        for _ in 0..<before { find(by: "v") }
        try finish()
        (found, clock.awaitsShortRequest) = ([], true)
        find(by: "v")
        find(by: "_id")
        clock.awaitsShortRequest = false
        try finish()
        #expect(found == (before == 3 ? ["v", "_id"] : ["_id", "v"]))
    }

    @Test func aWriteThatPausesHearsOfTheLossOfOffice() throws {
        insert(0..<400)
        insert(400..<401)
        try group.settle()
        try group.loseOffice(losingEntries: true)
        #expect(answers == [1, -1])
        #expect(group.replica.largeWritePace.underWay == 0)
    }

    @Test(arguments: [true, false])
    func F02_aLargeDocumentWaitsUntilEveryFollowerHasTheLastOneButNotForEver(catchesUp: Bool) throws {
        var random = SeededGenerator(seed: 2)
        let noise = Value.binary(Binary(random.bytes(WriteShare.largeDocumentBytes)))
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
        #expect((clock.nanoseconds - began < DataGroup.followerPatienceNanoseconds) == catchesUp)
    }

    @Test func F01_aSmallWriteDoesNotWaitUntilOtherGroupsLeaveTheLogFree() throws {
        group.logBatchesInFlight = 3
        insert(0..<1)
        try group.settle()
        #expect(answers.isEmpty)
        clock.advance(nanoseconds: DataGroup.heldBackNanosecondsMax)
        try group.settle()
        #expect(answers == [1])
    }

    private func insertLarge(_ id: Int, compresses: Bool = false, budgetMilliseconds: UInt32 = 0) {
        var random = SeededGenerator(seed: 4)
        let bytes = compresses ? [UInt8](repeating: 1, count: 3 << 20) : random.bytes(3 << 20)
        group.replica.database.record(.shipments)
        write(.insert, [["_id": Value(id), "bytes": .binary(Binary(bytes))]], budgetMilliseconds: budgetMilliseconds)
    }

    private func beginShipment(ofDocument id: Int, budgetMilliseconds: UInt32 = 0) {
        group.replica.largeWritePace.noteSmallEntry(writes: 1, at: clock.nanoseconds)
        insertLarge(id, budgetMilliseconds: budgetMilliseconds)
    }

    @Test(arguments: [true, false]) func F02_aLargeDocumentIsOneEntryWhereThatHoldsNobodyUp(compresses: Bool) throws {
        if compresses { group.replica.largeWritePace.noteSmallEntry(writes: 1, at: clock.nanoseconds) }
        let before = group.proposals
        insertLarge(0, compresses: compresses)
        try group.settle()
        #expect(answers == [1] && group.proposals == before + 1)
        write(.update, [["q": ["_id": 0], "u": ["$set": ["v": 1]]]])
        try finish()
        #expect(answers == [1, 1] && group.proposals == before + 2)
    }

    @Test func F02_piecesGoWithoutPausesOnceAThirdOfTheirTimeIsOver() throws {
        beginShipment(ofDocument: 0, budgetMilliseconds: 900)
        clock.advance(nanoseconds: 300_000_000)
        insert(1..<2)
        try group.settle()
        #expect(answers == [1, 1])
    }

    private func copyDocument(_ id: Int, bytes: Int, makesWay: Bool = true) {
        var random = SeededGenerator(seed: 5)
        let request = GroupRequest(
            .insert, collection: descriptor.id, epoch: 1, body: WriteBody(makesWay: makesWay).document,
            documents: [["_id": Value(id), "bytes": .binary(Binary(random.bytes(bytes)))]])
        group.replica.execute(request) { self.answers.append((try? $0.get())?.body["n"]?.int64Exactly ?? -1) }
    }

    @Test func F12_aCopyPausesForItsBytesAndItsGroupIsNotIdleMeanwhile() throws {
        insert(0..<1)
        let began = clock.nanoseconds
        for id in 1...2 { copyDocument(id, bytes: 500_000) }
        try group.settle()
        #expect(answers == [1, 1] && !group.replica.isIdle)
        try finish()
        #expect(answers == [1, 1, 1] && group.replica.isIdle)
        #expect(clock.nanoseconds - began > 20 * 500_000 * BackgroundPace.byteNanoseconds)
    }

    @Test(arguments: [true, false]) func F12_aCopyPausesBetweenPiecesUnlessItHasToCatchUp(makesWay: Bool) throws {
        group.replica.database.record(.shipments)
        group.replica.largeWritePace.noteSmallEntry(writes: 1, at: clock.nanoseconds)
        copyDocument(0, bytes: 3 << 20, makesWay: makesWay)
        insert(1..<2)
        try group.settle()
        #expect(answers.count == (makesWay ? 1 : 2))
        try finish()
        #expect(answers == [1, 1])
    }

    @Test func F02_smallWritesAreAnsweredBetweenThePiecesOfALargeDocument() throws {
        let before = group.proposals
        beginShipment(ofDocument: 0)
        for id in 1...3 {
            insert(id..<id + 1)
            try group.settle()
            #expect(answers.count == id)
            #expect(clock.advanceToNextTimer())
        }
        try finish()
        #expect(answers == [1, 1, 1, 1])
        #expect(group.proposals - before > 13)
    }

    @Test func F02_aShipmentThatIsInterruptedLeavesItsRoomAndNoPieces() throws {
        beginShipment(ofDocument: 0)
        insert(1..<2)
        try group.settle()
        let sender = group.replica.room.nextForTurn()
        sender?.isInterrupted = true
        group.replica.room.seat(try #require(sender), until: .turn)
        try finish()
        #expect(answers == [1, -1] && group.replica.database.hasOrphanedPieces)
        group.replica.tick()
        #expect(!group.replica.database.hasOrphanedPieces)
        beginShipment(ofDocument: 0)
        try finish()
        #expect(answers == [1, -1, 1])
    }

    @Test func F10_aWriteThatFindsTheRoomTakenKeepsItsPlace() throws {
        let room = WaitingRoom()
        let writes = (0..<3).map { _ in Waiting(GroupRequest(.update, collection: descriptor.id), 0) { _ in } }
        for write in writes { room.seat(write, until: .room) }
        // Two have had their turns, and come back from the readers in the other order.
        for _ in 0..<2 { _ = room.nextForRoom() }
        room.seat(writes[1], until: .room)
        room.seat(writes[0], until: .room)
        #expect(room.waitingForRoom.map(ObjectIdentifier.init) == writes.map(ObjectIdentifier.init))
    }

    @Test func pausesOfGroupsFollowEachOtherAndHaveABound() {
        let pace = LargeWritePace()
        pace.underWay = 1
        pace.note(GroupRequest(.find, collection: descriptor.id), to: GroupID(1), clock)
        let now = clock.nanoseconds
        #expect(pace.pause(afterShareFrom: now - 1_000, to: now, bytes: 0, groups: 1) == now + 1_500)
        #expect(pace.pause(afterShareFrom: now - 1_000, to: now, bytes: 0, groups: 3) == now + 6_000)
        let longest = pace.pause(afterShareFrom: now, to: now, bytes: 1 << 30, groups: 1)
        #expect(longest == now + LargeWritePace.pauseNanosecondsMax)
        #expect(!pace.hasBystander(at: now + LargeWritePace.bystanderNanoseconds, groups: 1))
    }

    @Test func F02_longRequestsLeaveRoomForShortOnes() {
        var options = DataGroupOptions()
        options.requestBytesMax = 1 << 20
        let room = WaitingRoom()
        func admitted(of length: Int) -> Int {
            let document: Document = ["text": Value(String(repeating: "x", count: length))]
            let request = GroupRequest(.insert, collection: descriptor.id, epoch: 1, documents: [document])
            return (0..<1_000).count { _ in room.admit(Waiting(request, 0) { _ in }, within: options) }
        }
        #expect(admitted(of: 20_000) == 52)
        #expect((100..<120).contains(admitted(of: 1_000)))
    }
}
