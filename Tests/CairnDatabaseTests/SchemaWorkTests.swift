import CairnBSON
import CairnProtocol
import CairnStorage
import Testing

@testable import CairnDatabase

/// What new descriptors, index builds and lowered caps read on the loop.
@Suite struct SchemaWorkTests {
    private let group: TestGroup

    init() throws {
        var options = EngineOptions()
        (options.blockBytes, options.compression) = (1 << 10, .none)
        group = try TestGroup(engineOptions: options)
        try group.start()
    }

    private func fill(_ ids: Range<Int>) throws {
        try group.run(group.request(.insert, [:], ids.map { ["_id": Value($0), "n": Value($0)] }))
    }

    private func purge(keeping count: Int) throws {
        try fill(-30_000..<count)
        try group.delete(["_id": ["$lt": 0]])
        try group.engine.flush()
    }

    private var blocksSeen: UInt64 { group.engine.statistics.cacheHits + group.engine.statistics.cacheMisses }

    /// - Returns: how many blocks its last evaluation has looked at.
    private func finish(_ request: GroupRequest, from begun: PreparedWrite? = nil) throws -> UInt64 {
        var prepared = begun
        for _ in 0..<10 {
            let before = blocksSeen
            if try group.step(request, .cacheOnly, &prepared)?.result.get() != nil { return blocksSeen - before }
        }
        throw DatabaseError(.malformed, "\(request.operation) has no end")
    }

    @Test(arguments: [0, 5]) func F06_theLoopDoesNotWalkPastAPurge(kept: Int) throws {
        try purge(keeping: kept)
        let before = blocksSeen
        #expect(try group.find([:]).count == kept)
        let all = blocksSeen - before
        (group.descriptor.epoch, group.descriptor.nextIndexID, group.epoch) = (2, 2, 2)
        group.descriptor.indexes = [.on(1, ["n": 1], unique: true)]
        #expect(try finish(GroupRequest(installing: group.descriptor)) < all / 5)
        #expect(try finish(group.request(.buildIndex, ["index": 1])) < all / 5)
        #expect(group.database.catalog.unfinishedIndexes.isEmpty)
        try group.validate()
    }

    @Test(arguments: [0, 5]) func F06_norDoesAnInsertionThatMakesRoomInACappedCollection(kept: Int) throws {
        func cap(at count: Int) throws {
            group.descriptor.epoch += 1
            group.descriptor.options = ["capped": true, "size": .int64(1 << 30), "max": .int64(Int64(count))]
            try group.install()
        }
        try cap(at: 100_000)
        try group.insert(["_id": 100])
        try purge(keeping: kept)
        try group.insert(["_id": 101], ["_id": 102])
        try cap(at: 2)
        let before = blocksSeen
        let onLoop = try finish(group.request(.insert, [:], [["_id": 103]]))
        #expect(onLoop < (blocksSeen - before) / 5)
        #expect(try group.ids([:]) == [102, 103])
        try group.validate()
    }

    @Test func F06_documentsThatChangeAfterTheWalkGetTheEntriesOfTheirNewState() throws {
        try fill(0..<5)
        try group.update([:], ["$set": ["padding": .text(String(repeating: "x", count: 1_200))]], ["multi": true])
        try group.addIndex(.on(1, ["n": 1], unique: true))
        let request = group.request(.buildIndex, ["index": 1])
        var prepared: PreparedWrite?
        // A walk is handed to the loop only when the documents have left memory again after they were fetched.
        while prepared?.indexStep == nil {
            try group.update([:], ["$inc": ["round": 1]], ["multi": true])
            try group.engine.flush()
            try #require(try group.step(request, .cacheOnly, &prepared) == nil)
        }
        try group.delete(["_id": 1])
        try group.update(["_id": 2], ["$set": ["n": 1]])
        try group.update(["_id": 3], ["$set": ["other": 1]])
        try group.insert(["_id": -7, "n": 2])
        _ = try finish(request, from: prepared)
        #expect(try group.ids([:], ["hint": "n_1", "sort": ["n": 1]]) == [0, 2, -7, 3, 4])
        try group.validate()
    }

    @Test func F06_whatLeavesMemoryAfterItWasFetchedIsFetchedAgain() throws {
        try fill(0..<200)
        try group.addIndex(.on(1, ["n": 1]))
        try group.engine.flush()
        let request = group.request(.buildIndex, ["index": 1])
        var prepared: PreparedWrite?
        #expect(try group.step(request, .cacheOnly, &prepared) == nil)
        try group.update([:], ["$inc": ["n": 1]], ["multi": true])
        try group.engine.flush()
        #expect(try group.step(request, .cacheOnly, &prepared) == nil)
        _ = try finish(request, from: prepared)
        try group.validate()
    }
}
