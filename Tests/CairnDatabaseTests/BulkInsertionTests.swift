import CairnBSON
import CairnStorage
import Testing

@testable import CairnDatabase

@Suite struct BulkInsertionTests {
    @Test func F01_aLongShareFindsDuplicatesInTablesMemtableAndItself() throws {
        let group = try TestGroup()
        group.options.changeCostAtOnce = GroupDatabaseOptions().changeCostAtOnce
        try group.reopen()
        try group.start()
        try group.insert(["_id": 150])
        try group.engine.flush()
        try group.insert(["_id": 95], ["_id": 96], ["_id": 299])
        var documents = (0..<300).map { ["_id": Value($0)] as Document }
        (documents[40], documents[50]) = (["_id": 39], ["_id": [1]])
        let request = group.request(.insert, ["ordered": false], documents)
        let slice = WriteSlice(now: { 0 }, endsAt: 1)
        var (prepared, reply) = (PreparedWrite?.none, Document?.none)
        for _ in 0..<20 where reply == nil {
            let evaluation = group.database.evaluate(
                request, group.context, mode: .cacheOnly, prepared: prepared, slice: slice)
            switch evaluation.outcome {
            case .answer(let answer): reply = try answer.result.get().body
            case .deferred(let read): prepared = read.run().preparedWrite
            case .unfinished(let progress): prepared = progress
            case .again, .blocked: break
            }
            group.propose()
            try group.applyAll()
        }
        let refused = try #require(reply?["writeErrors"]?.asArray).map { $0.asDocument?["index"]?.intExactly }
        #expect(refused == [40, 50, 95, 96, 150, 299])
        #expect(try group.find([:]).count == 298)
    }
}
