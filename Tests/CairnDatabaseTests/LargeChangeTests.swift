import CairnBSON
import CairnBase
import CairnProtocol
import CairnStorage
import CairnTestSupport
import Testing

@testable import CairnDatabase

/// Documents with many bytes or many index entries, by bounds that small ones pass.
@Suite struct LargeChangeTests {
    private let group: TestGroup

    init() throws {
        var options = GroupDatabaseOptions()
        (options.bytesCopiedAtOnce, options.entriesOfDocumentAtOnce, options.writesAppliedAtOnce) = (400, 8, 20)
        (options.changeBytesMax, options.compressedChangeBytesMax) = (100_000, 20_000)
        group = try TestGroup(options: options)
        try group.start([.on(1, ["tags": 1, "text": 1])])
    }

    private func tags(_ range: Range<Int>) -> Value { .array(BSONArray(range.map { Value($0) })) }

    /// Evaluates a request of one share, and proposes nothing.
    private func evaluate(_ request: GroupRequest) throws -> (reply: Document, deferrals: Int) {
        var prepared: PreparedWrite?
        for deferrals in 0..<10 {
            let mode: ReadMode = prepared?.isWhole == true ? .any : .cacheOnly
            switch group.database.evaluate(request, group.context, mode: mode, prepared: prepared).outcome {
            case .answer(let answer): return (try answer.result.get().body, deferrals)
            case .deferred(let read): prepared = read.run().preparedWrite
            default: break
            }
            group.advance(1_000)
        }
        throw DatabaseError(.malformed, "\(request.operation) has no end")
    }

    private func commit() throws {
        group.propose()
        try group.applyAll()
    }

    /// The thread that is to sort ahead may come before the packing, after it, or when all is over.
    @Test(arguments: 0..<3) func F02_otherThreadsPackAndUnpackALargeEntry(sortsAt: Int) throws {
        let follower = try TestGroup(options: group.options)
        try group.applyAll(to: follower.database)
        let document: Document = ["_id": 1, "tags": tags(0..<100)]
        #expect(try evaluate(group.request(.insert, [:], [document])).deferrals == 1)
        let pack = try #require(group.database.packingOfNextProposal(nowMilliseconds: group.now))
        let sort = try #require(group.database.sortingOfNextProposal)
        if sortsAt == 0 { sort() }
        pack()
        if sortsAt == 1 { sort() }
        #expect(group.database.packingOfNextProposal(nowMilliseconds: group.now) == nil)
        group.propose()
        let payload = try #require(group.log.last).payload[...]
        for database in [group.database, follower.database] {
            let unpacked = database.unpacking(of: payload, term: 1)?()
            #expect(unpacked?.sorted != nil)
            try database.apply(index: UInt64(group.log.count), term: 1, payload: payload, unpacked: unpacked)
        }
        if sortsAt == 2 { sort() }
        for replica in [group, follower] {
            #expect(try replica.find(["tags": 99]) == [document])
            try replica.validate()
        }
    }

    @Test func F04_otherThreadsDecodeTheDescriptorsOfALargeEntry() throws {
        let follower = try TestGroup(options: group.options)
        try group.applyAll(to: follower.database)
        var descriptor = try #require(group.database.descriptor(of: TestGroup.collection))
        for count in [100, 0, 200] {
            descriptor.epoch += 1
            descriptor.options = ["validator": ["tags": ["$nin": tags(0..<count)]]]
            _ = try evaluate(GroupRequest(installing: descriptor))
        }
        group.propose()
        let payload = try #require(group.log.last).payload[...]
        for database in [group.database, follower.database] {
            let unpacked = database.unpacking(of: payload, term: 1)?()
            #expect((unpacked == nil) == database.isLeading, "a leader has them")
            #expect((unpacked?.payload ?? database.evaluator?.ownProposal(payload, term: 1))?.descriptors.count == 3)
            try database.apply(index: UInt64(group.log.count), term: 1, payload: payload, unpacked: unpacked)
            #expect(database.descriptor(of: TestGroup.collection) == descriptor)
            database.checkInvariants()
        }
        try follower.reopen()
        #expect(follower.database.descriptor(of: TestGroup.collection) == descriptor)
    }

    @Test func F04_anotherThreadEncodesALongDescriptor() throws {
        var descriptor = group.descriptor
        descriptor.epoch += 1
        descriptor.options = ["validator": ["n": .binary(Binary([UInt8](repeating: 1, count: 1 << 20)))]]
        #expect(try evaluate(GroupRequest(installing: descriptor)).deferrals == 1)
        group.propose()
        try group.applyAll()
        #expect(group.database.descriptor(of: TestGroup.collection) == descriptor)
    }

    @Test func whatWouldComeOutDifferentlyEachTimeIsWorkedOutOnce() throws {
        for range in [0..<20, 20..<40] {
            let change: Document = ["$set": ["tags": tags(range)], "$currentDate": ["at": true]]
            let done = try evaluate(group.request(.update, [:], [["q": [:], "u": .document(change), "upsert": true]]))
            #expect(done.reply["n"] == 1 && done.deferrals == 1)
            try commit()
        }
        #expect(try group.ids(["tags": 39]).count == 1)
        try group.validate()
    }

    /// Writes find their documents by entries that are not applied yet.
    @Test(arguments: 1...10 as ClosedRange<UInt64>) func entriesInBulkAndSingleOnesKeepTheirOrder(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var held = 0..<0
        for _ in 0..<80 {
            let (start, tag) = (Int(random.next() % 20), Int(random.next() % 30))
            let range = start..<start + (random.oneIn(2) ? 2 : 60)
            let (filter, change): (Value, Value) = (["tags": Value(tag)], ["$set": ["tags": tags(range)]])
            let (request, isMatch, next) =
                switch random.next() % 4 {
                case 0: (group.request(.update, [:], [["q": ["_id": 1], "u": change, "upsert": true]]), true, range)
                case 1: (group.request(.delete, [:], [["q": filter, "limit": 1]]), held.contains(tag), 0..<0)
                default: (group.request(.update, [:], [["q": filter, "u": change]]), held.contains(tag), range)
                }
            #expect(try evaluate(request).reply["n"] == (isMatch ? 1 : 0))
            if isMatch { held = next }
            if random.oneIn(2) { group.propose() }
            if random.oneIn(4) { try group.applyAll() }
            group.database.checkInvariants()
        }
        try commit()
        try group.validate()
    }

    @Test func entriesOfADocumentThatHasChangedMeanwhileAreWorkedOutAgain() throws {
        try group.insert(["_id": 1, "tags": tags(0..<20)])
        let request = group.request(.update, [:], [["q": ["_id": 1], "u": ["tags": tags(10..<30)]]])
        var prepared: PreparedWrite?
        #expect(try group.step(request, .cacheOnly, &prepared) == nil)
        try group.update(["_id": 1], ["tags": tags(50..<70)])
        while try group.step(request, .cacheOnly, &prepared) == nil {}
        #expect(try group.ids(["tags": 15]) == [1])
        try group.validate()
    }

    @Test(arguments: [false, true]) func F04_entriesOfWhatACappedCollectionDropsAreWorkedOutElsewhere(isChanged: Bool)
        throws
    {
        let capped = try TestGroup(options: group.options)
        capped.descriptor.options = ["capped": true, "size": .int64(1 << 20), "max": .int64(1)]
        try capped.start([.on(1, ["tags": 1])])
        try capped.insert(["_id": 1, "tags": tags(0..<30)])
        let request = capped.request(.insert, [:], [["_id": 2]])
        var prepared: PreparedWrite?
        #expect(try capped.step(request, .cacheOnly, &prepared) == nil && prepared?.done[0]?.evictions != nil)
        if isChanged { try capped.update(["_id": 1], ["tags": tags(20..<50)]) }
        let entries = capped.log.count
        while try capped.step(request, .cacheOnly, &prepared) == nil {}
        #expect(try capped.ids([:]) == [2] && capped.log.count == entries + 1)
        try capped.validate()
    }

    @Test func F04_entriesOfWhatACopyDeletesAreWorkedOutElsewhere() throws {
        for id in 0..<6 { try group.insert(["_id": Value(id), "tags": tags(0..<1 + id % 2 * 30)]) }
        let keys: [Document] = (0..<6).map {
            let record = KeySpace.idKey(TestGroup.collection, id: Value($0))
            return ["k": .binary(Binary(Array(record.dropFirst(KeySpace.prefixBytes))))]
        }
        let request = group.request(.adopt, ["share": "keys"], keys, session: .test(1, 1))
        var prepared: PreparedWrite?
        while try group.step(request, .cacheOnly, &prepared) == nil {}
        #expect(try prepared?.done[5]?.entries != nil && group.ids([:]).isEmpty)
        try group.validate()
    }

    @Test func aLargeTableIsGivenAwayToBeFreedOnceNobodyHasIt() throws {
        let wide = try TestGroup()
        try wide.start([.on(1, ["tags": 1])])
        let request = wide.request(.insert, [:], [["_id": 1, "tags": tags(0..<6_000)]])
        var prepared: PreparedWrite?
        while try wide.step(request, .cacheOnly, &prepared) == nil {}
        withExtendedLifetime(prepared) { #expect(wide.database.takeFreeingOfTables() == nil) }
        prepared = nil
        #expect(wide.database.takeFreeingOfTables() != nil)
    }

    @Test func F04_theTableOfAWriteThatIsGivenUpIsGivenAwayToo() throws {
        let wide = try TestGroup()
        try wide.start([.on(1, ["tags": 1])])
        let request = wide.request(.insert, [:], [["_id": 1, "tags": tags(0..<6_000)]])
        var prepared: PreparedWrite?
        while prepared?.done[0]?.entries == nil { try #require(try wide.step(request, .cacheOnly, &prepared) == nil) }
        prepared = nil
        #expect(wide.database.takeFreeingOfTables() != nil)
    }

    @Test func F04_anIndexBuildKeepsTheEntriesOfADocumentThatHasLeftMemory() throws {
        try group.insert(["_id": 1, "others": tags(0..<100)])
        try group.addIndex(.on(2, ["others": 1]))
        let request = group.request(.buildIndex, ["index": 2])
        var prepared: PreparedWrite?
        #expect(try group.step(request, .cacheOnly, &prepared) == nil)
        let table = try #require(prepared?.bulks.first?.table)
        try group.engine.flush()
        #expect(try group.step(request, .cacheOnly, &prepared) == nil)
        #expect(prepared?.bulks.first?.table === table)
        #expect(
            try group.step(request, .cacheOnly, &prepared) != nil && group.database.catalog.unfinishedIndexes.isEmpty)
        try group.validate()
    }

    @Test func F04_aChangeOfThousandsOfPathsIsParsedElsewhere() throws {
        let paths = Value.document(Document((0..<4_000).map { ("field\($0)", Value($0)) }))
        let request = group.request(.findAndModify, ["query": ["_id": 1], "update": ["$set": paths], "upsert": true])
        var prepared: PreparedWrite?
        #expect(try group.step(request, .cacheOnly, &prepared) == nil && prepared?.updates[0] != nil)
        let wrong = group.request(.update, [:], [["q": ["_id": 1], "u": ["$set": paths, "$inc": ["field7": 1]]]])
        #expect(try evaluate(wrong).reply["writeErrors"]?.asArray?[0]?.asDocument?["code"] == 40)
    }

    /// With some counts it is the first of a share.
    @Test(arguments: 1...8) func F01_aStatementAboutManySeesAllThatItsRequestHasWritten(count: Int) throws {
        for id in 100..<110 { try group.insert(["_id": Value(id)]) }
        let upserts: [Document] = (0..<count).map { ["q": ["_id": Value($0)], "u": ["n": 1], "upsert": true] }
        let request = group.request(
            .update, [:], upserts + [["q": ["n": 1], "u": ["$inc": ["n": 1]], "multi": true]],
            session: SessionStamp(sessionHigh: 1, sessionLow: 1, transactionNumber: 1))
        var prepared: PreparedWrite?
        shares: for _ in 0..<50 {
            let evaluation = group.database.evaluate(request, group.context, mode: .cacheOnly, prepared: prepared)
            if evaluation.restsOn > group.database.appliedPosition { try commit() }
            switch evaluation.outcome {
            case .deferred(let read): prepared = read.run().preparedWrite
            case .unfinished(let progress): prepared = progress
            default: break shares
            }
        }
        #expect(try group.ids(["n": 2]).count == count)
    }

    @Test func aBatchAboveTheBoundIsReadFromALogAndNotProposed() throws {
        var batch = WriteBatch()
        batch.put([1], [UInt8](repeating: 0, count: ProposalPayload.batchBytesMax))
        let bytes = ProposalPayload(version: Version(1), ceiling: .zero, touchesCatalog: false, batch: batch).encoded()
        #expect(try ProposalPayload(decoding: bytes[...]).batch.byteCount == batch.byteCount)
        #expect(!Proposal(payload: bytes, version: Version(1), position: 1).canBeUnpacked)
    }

    @Test func F02_whatNoLogEntryCouldHoldIsRefusedAndLeavesNothing() throws {
        var random = SeededGenerator(seed: 1)
        let noise = Value.binary(Binary((0..<12_000).map { _ in UInt8(truncatingIfNeeded: random.next()) }))
        let letters = Value(String(repeating: "a", count: 12_000))
        for refused in [["_id": 1, "text": noise], ["_id": 1, "tags": tags(0..<10), "text": letters]] as [Document] {
            let reply = try evaluate(group.request(.insert, [:], [refused])).reply
            #expect(reply["writeErrors"]?.asArray?[0]?.asDocument?["code"] == 10334)
            #expect(!group.database.hasProposal)
        }
        #expect(try group.insert(["_id": 1, "tags": tags(0..<5), "text": letters])["n"] == 1, "that compresses")
        try group.validate()
    }
}
