import CairnBSON
import CairnProtocol
import CairnSimulator
import CairnStorage
import CairnTestSupport
import Testing

@testable import CairnDatabase

/// Long values go through the log ahead of their statements, by bounds that small ones pass.
@Suite struct ShipmentTests {
    private let group: TestGroup

    init() throws { group = try Self.leader(at: .safeguards) }

    private static func leader(at level: Level) throws -> TestGroup {
        var options = GroupDatabaseOptions()
        (options.bytesCopiedAtOnce, options.shippedBytesMin, options.pieceBytes) = (1_000, 2_000, 400)
        let group = try TestGroup(options: options)
        try group.start([.on(1, ["n": 1], unique: true)])
        group.database.record(level)
        try group.commit()
        return group
    }

    private func noise(_ seed: UInt64, bytes: Int = 8_000) -> Value {
        var random = SeededGenerator(seed: seed)
        return .binary(Binary(random.bytes(bytes)))
    }

    private func large(_ id: Int) -> Document { ["_id": Value(id), "n": Value(id), "noise": noise(UInt64(id))] }

    private var longestEntry: Int { group.log.map(\.payload.count).max() ?? 0 }

    private func expectThatAFollowerAgrees() throws {
        let follower = try TestGroup(options: group.options)
        try group.applyAll(to: follower.database)
        #expect(try follower.database.contentHash() == group.database.contentHash())
        guard let collection = group.database.catalog[TestGroup.collection] else { return }
        follower.epoch = collection.epoch
        try follower.validate()
    }

    @Test func F02_insertsUpdatesAndImagesOfLargeDocumentsMakeShortEntries() throws {
        let set: Value = ["$set": ["noise": noise(9), "n": 4]]
        let writes: [(GroupOperation, Document, [Document])] = [
            (.insert, [:], [["_id": 0, "n": 0], large(1), large(2)]),
            (.update, [:], [["q": ["_id": 3], "u": .document(large(3)), "upsert": true]]),
            (.update, [:], [["q": ["_id": 0], "u": set], ["q": ["n": 2], "u": ["$currentDate": ["at": true]]]]),
            (.update, [:], [["q": [:], "u": ["$inc": ["n": 10]], "multi": true]]),
            (.findAndModify, ["query": ["_id": 1], "update": ["$inc": ["n": 10]]], []),
            (.findAndModify, ["query": ["_id": 5], "update": .document(large(5)), "upsert": true, "new": true], []),
            (.findAndModify, ["query": ["_id": 5], "remove": true], []),
        ]
        for (number, (operation, body, documents)) in zip(Int64(1)..., writes) {
            try group.finish(group.request(operation, body, documents, session: .test(1, number)))
            #expect(longestEntry < 1_500, "write \(number)")
            #expect(try group.pieceCount() == 0 && !group.database.catalog.hasPieces)
        }
        let found = try group.find([:], ["sort": ["_id": 1]])
        #expect(found.map { $0["n"] } == [14, 21, 12, 13])
        #expect(found.map { $0["noise"] } == [9, 1, 2, 3].map { noise($0) })
        try expectThatAFollowerAgrees()
    }

    private func installation(epoch: UInt64) -> GroupRequest {
        var descriptor = group.descriptor
        descriptor.epoch = epoch
        descriptor.options = ["validator": ["n": ["$nin": [Value(Int(epoch)), noise(epoch)]]]]
        return GroupRequest(installing: descriptor)
    }

    @Test func F04_aLongDescriptorMakesShortEntriesAndHoldsFromTheLastOneOn() throws {
        let request = installation(epoch: 7)
        let begun = try group.sendSome(of: request)
        try group.insert(["_id": 1, "n": 7])
        try group.finish(request, from: begun)
        #expect(try longestEntry < 1_500 && group.pieceCount() == 0)
        group.epoch = 7
        let reply = try group.finish(group.request(.update, [:], [["q": ["_id": 1], "u": ["$set": ["v": 1]]]]))
        #expect(WriteReply(reply).firstError?.code == .documentValidationFailure)
        try expectThatAFollowerAgrees()
        try group.reopen()
        #expect(try group.database.catalog[TestGroup.collection]?.descriptor == InstallBody(request.body).descriptor())
    }

    @Test(arguments: [6, 7, 8] as [UInt64]) func ofTwoLongDescriptorsAtOnceTheNewerOneStays(epoch: UInt64) throws {
        let (first, second) = (installation(epoch: 7), installation(epoch: epoch))
        let begun = try group.sendSome(of: first)
        var waiting: PreparedWrite?
        while waiting?.waitsForReservation != true { try #require(try group.step(second, .cacheOnly, &waiting) == nil) }
        try group.finish(first, from: begun)
        try group.finish(second, from: waiting)
        #expect(group.database.catalog[TestGroup.collection]?.epoch == max(7, epoch))
        #expect(try longestEntry < 1_500 && group.pieceCount() == 0)
        try expectThatAFollowerAgrees()
    }

    @Test func aCollectionThatIsDroppedWhileItsDescriptorIsSentStaysDropped() throws {
        let request = installation(epoch: 7)
        let begun = try group.sendSome(of: request)
        try group.finish(group.request(.dropCollection))
        #expect(throws: GroupFailure.self) { try group.finish(request, from: begun) }
        #expect(group.database.catalog[TestGroup.collection] == nil && group.database.hasOrphanedPieces)
        try expectThatAFollowerAgrees()
    }

    @Test func beforeALevelIsRecordedADocumentIsOneEntry() throws {
        let group = try Self.leader(at: .first)
        let before = group.log.count
        try group.finish(group.request(.insert, [:], [large(1)]))
        #expect(group.log.count == before + 1)
    }

    @Test func smallWritesPassAndLargeOnesWait() throws {
        let (first, second) = (group.request(.insert, [:], [large(1)]), group.request(.insert, [:], [large(2)]))
        let begun = try group.sendSome(of: first)
        var waiting: PreparedWrite?
        #expect(try group.step(second, .cacheOnly, &waiting) == nil && waiting?.waitsForReservation == true)
        try group.insert(["_id": 3, "n": 3])
        #expect(try group.ids([:]) == [3])
        try group.finish(first, from: begun)
        try group.finish(second, from: waiting)
        #expect(try group.find(["n": ["$lt": 3]], ["sort": ["n": 1]]) == [large(1), large(2)])
    }

    @Test func aDocumentThatChangesMeanwhileKeepsBothChanges() throws {
        try group.insert(["_id": 1, "n": 0])
        let request = group.request(.update, [:], [["q": ["_id": 1], "u": ["$set": ["noise": noise(1)]]]])
        let begun = try group.sendSome(of: request)
        try group.update(["_id": 1], ["$inc": ["n": 1]])
        try group.finish(request, from: begun)
        #expect(try group.find([:]) == [large(1)])
        try expectThatAFollowerAgrees()
    }

    enum Ending: CaseIterable { case duplicateKey, interruption, newLeader }

    @Test(arguments: Ending.allCases, [true, false])
    func piecesThatNobodyUsesAreDeleted(ending: Ending, byNextShipment: Bool) throws {
        let request = group.request(.insert, [:], [large(1)])
        let begun = try group.sendSome(of: request)
        #expect(!group.database.hasOrphanedPieces)
        switch ending {
        case .duplicateKey:
            try group.insert(["_id": 5, "n": 1])
            #expect(try group.finish(request, from: begun)["n"] == 0)
        case .interruption: group.database.endShipment(of: begun)
        case .newLeader:
            try group.reopen()
            try group.lead(term: 2)
        }
        #expect(group.database.hasOrphanedPieces && group.database.isReservationFree)
        if byNextShipment {
            #expect(try group.finish(group.request(.insert, [:], [large(2)]))["n"] == 1)
        } else {
            group.database.discardOrphanedPieces()
            try group.commit()
        }
        #expect(try group.pieceCount() == 0 && !group.database.hasOrphanedPieces)
        #expect(try group.find(["_id": 1]).isEmpty)
        try expectThatAFollowerAgrees()
    }

    /// Its memtable is full after a few pieces, so they are in tables, in its WAL, or lost.
    @Test(arguments: [true, false]) func aFollowerMayLosePowerAtAnyWrite(hasWAL: Bool) throws {
        try group.finish(group.request(.insert, [:], [large(1)]))
        var engineOptions = EngineOptions()
        (engineOptions.memtableBytesMax, engineOptions.wal) = (3_000, hasWAL ? .enabled : .disabled)
        for operations in 0..<150 {
            let follower = try TestGroup(seed: UInt64(operations), options: group.options, engineOptions: engineOptions)
            follower.files.cutPower(afterOperations: operations)
            for entry in group.log {
                follower.log.append(entry)
                try? follower.applyAll()
                follower.background.runAll()
            }
            follower.files.cutPower()
            try? follower.engine.close()
            follower.files.restart()
            try follower.reopen()
            try follower.applyAll()
            #expect(try follower.database.contentHash() == group.database.contentHash(), "after \(operations)")
        }
    }

    @Test func aFollowerGoesOnFromASnapshotBetweenAnyTwoPieces() throws {
        try group.finish(group.request(.insert, [:], [large(1)]))
        let sender = try TestGroup(options: group.options)
        for (number, entry) in group.log.enumerated() {
            sender.log.append(entry)
            try sender.applyAll()
            sender.flush()
            _ = try sender.engine.checkpoint(into: "/snapshot\(number)")
            let follower = try TestGroup(files: sender.files, directory: "/snapshot\(number)", options: group.options)
            #expect(try follower.pieceCount() == sender.pieceCount())
            try group.applyAll(to: follower.database)
            #expect(try follower.database.contentHash() == group.database.contentHash(), "after \(number)")
        }
    }

    @Test func piecesThatAreUsedGetIntoNoTable() throws {
        try group.finish(group.request(.insert, [:], [large(1)]))
        group.flush()
        let tables = try group.files.list(group.directory).filter { $0.hasSuffix(".sst") }
        let bytes = try tables.reduce(0) { try $0 + group.files.size(of: "\(group.directory)/\($1)") }
        #expect((8_000..<12_000).contains(bytes))
    }

    @Test func piecesDoNotMakeAMemtableFull() throws {
        try group.finish(group.request(.insert, [:], [["_id": 1, "noise": noise(1, bytes: 200_000)]]))
        var engineOptions = EngineOptions()
        engineOptions.memtableBytesMax = 180_000
        let follower = try TestGroup(options: group.options, engineOptions: engineOptions)
        follower.log = group.log.dropLast()
        try follower.applyAll()
        #expect(follower.engine.statistics.frozenBytes == 0)
        try group.applyAll(to: follower.database)
        #expect(follower.engine.statistics.frozenBytes > 0)
    }

    @Test func aDocumentThatLeavesMemoryMeanwhileIsFetchedByAnotherThread() throws {
        try group.finish(group.request(.insert, [:], [["_id": 1, "noise": noise(1, bytes: 1 << 20)]]))
        let request = group.request(.update, [:], [["q": ["_id": 1], "u": .document(large(1))]])
        var prepared = try group.sendSome(of: request)
        group.flush()
        while group.database.evaluator?.shipping?.unsent.isEmpty == false {
            _ = try group.step(request, .cacheOnly, &prepared)
        }
        let outcome = group.database.evaluate(request, group.context, mode: .cacheOnly, prepared: prepared).outcome
        guard case .deferred(let read) = outcome else { throw DatabaseError(.malformed, "nothing was put aside") }
        #expect(read.holdsReservation)
        try group.finish(request, from: read.run().preparedWrite)
        #expect(try group.find([:]) == [large(1)] && longestEntry < 100_000)
    }

    @Test func aTabletThatLacksAPieceCountsAsDamaged() throws {
        try group.finish(group.request(.insert, [:], [large(1)]))
        let follower = try TestGroup(options: group.options)
        follower.log = group.log
        follower.log.remove(at: follower.log.count - 3)
        let error = #expect(throws: DatabaseError.self) { try follower.applyAll() }
        #expect(error?.storage?.code == .corruption && follower.database.damage != nil)
    }

    @Test func anEntryWithoutItsPiecesOrWithDamagedGapsIsAnError() throws {
        try group.finish(group.request(.insert, [:], [large(1)]))
        let payload = try #require(group.log.last).payload
        let lines = ProposalDescription.lines(of: payload[...], showsKeys: true)
        #expect(lines[0].contains("earlier pieces") && lines.contains { $0.hasPrefix("put collection 100 birth") })
        #expect(throws: DatabaseError.self) { try group.database.decode(payload[...]) }

        let follower = try TestGroup(options: group.options)
        follower.log = group.log.dropLast()
        try follower.applyAll()
        let batch = try follower.database.decode(payload[...]).batch
        #expect(ProposalPayload.batchByteCount(of: payload[...]) == batch.byteCount)
        for count in payload.indices {
            #expect(throws: DatabaseError.self) { try follower.database.decode(payload[..<count]) }
        }
        for place in ProposalPayload.headerBytes...ProposalPayload.headerBytes + 20 {
            for bit in 0..<8 {
                var damaged = payload
                damaged[place] ^= 1 << bit
                #expect((try? follower.database.decode(damaged[...]))?.batch.encodedSlice != batch.encodedSlice)
            }
        }
    }
}

extension TestGroup {
    fileprivate func commit() throws {
        propose()
        try applyAll()
    }

    fileprivate func flush() {
        engine.requestFlush()
        background.runAll()
    }

    /// Evaluates a write until its first pieces are applied.
    fileprivate func sendSome(of request: GroupRequest) throws -> PreparedWrite? {
        var prepared: PreparedWrite?
        while try pieceCount() < 3 {
            let answer = try step(request, .cacheOnly, &prepared)
            try #require(answer == nil)
        }
        return prepared
    }

    @discardableResult
    fileprivate func finish(_ request: GroupRequest, from begun: PreparedWrite? = nil) throws -> Document {
        var prepared = begun
        defer { database.endShipment(of: prepared) }
        for _ in 0..<10_000 {
            if let answer = try step(request, .cacheOnly, &prepared) { return try answer.result.get().body }
        }
        throw DatabaseError(.malformed, "\(request.operation) has no end")
    }

    fileprivate func pieceCount() throws -> Int {
        let iterator = try engine.makeIterator(
            lower: SystemKey.prefix(.piece)[...], upper: SystemKey.prefixEnd(.piece)[...])
        try iterator.seekToFirst()
        var count = 0
        while iterator.isValid {
            count += 1
            try iterator.next()
        }
        return count
    }
}
