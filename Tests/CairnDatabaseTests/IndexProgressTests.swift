import CairnBSON
import CairnProtocol
import CairnStorage
import Testing

@testable import CairnDatabase

@Suite struct IndexProgressTests {
    @Test func F06_aStepKnowsHowFarItIsThoughNobodyHasReadTheLastTable() throws {
        var options = EngineOptions()
        (options.blockBytes, options.tableBytesMax, options.compression) = (1 << 10, 64 << 10, .none)
        let group = try TestGroup(engineOptions: options)
        try group.start([.on(1, ["text": 1])])
        let text = Value.string(BSONString(String(repeating: "x", count: 500)))
        for first in 0..<2 {
            let ids = stride(from: first, to: 1_000, by: 2)
            try group.run(group.request(.insert, [:], ids.map { ["_id": Value($0), "text": text] }))
            try group.engine.flush()
        }
        try group.addIndex(.on(2, ["n": 1]))
        try group.engine.compactRange()
        let collection = try #require(group.database.catalog[TestGroup.collection])
        let end = KeySpace.prefix(collection.id, IndexID(1))
        try #require(
            ReadView(engine: group.engine, version: nil).slots(of: collection, before: end[...], .cacheOnly) == 0)

        let request = group.request(.buildIndex, ["index": 2, "steps": 250])
        var prepared: PreparedWrite?
        #expect(try group.step(request, .cacheOnly, &prepared) == nil)
        let reply = try #require(try group.step(request, .cacheOnly, &prepared)).result.get()
        let slots = try #require(reply.body["slots"]?.intExactly)
        #expect((20...30).contains(slots * 100 / collection.owned.count))
    }
}
