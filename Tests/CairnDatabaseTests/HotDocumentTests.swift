import CairnBSON
import CairnStorage
import CairnTestSupport
import Testing

@testable import CairnDatabase

/// What many clients change at once is in a log entry as the last of them has left it.
@Suite struct HotDocumentTests {
    @Test func F10_anEntryHasEachHotDocumentOnce() throws {
        let group = try TestGroup()
        try group.start([.on(1, ["n": 1])])
        var random = SeededGenerator(seed: 10)
        for id in 0..<3 {
            let noise = Value.binary(Binary(random.bytes(70_000)))
            try group.run(group.request(.insert, [:], [["_id": Value(id), "noise": noise]]))
        }
        let before = group.log.count
        // Most of them write nothing but the document, and must wait for the commit all the same.
        for turn in 0..<60 {
            let change: Value = turn < 6 ? ["$inc": ["n": 1]] : ["$push": ["list": 1]]
            let evaluation = group.evaluate(
                group.request(.update, [:], [["q": ["_id": Value(turn % 3)], "u": change]]))
            #expect(evaluation.wrote && evaluation.restsOn > group.database.appliedPosition)
        }
        group.propose()
        try group.applyAll()
        #expect(group.log[before...].map(\.payload.count).reduce(0, +) < 4 * 70_000)
        #expect(try group.find(["n": 2]).map { $0["list"]?.asArray?.count } == [18, 18, 18])

        let follower = try TestGroup()
        try group.applyAll(to: follower.database)
        #expect(try follower.database.contentHash() == group.database.contentHash())
        try follower.validate()
    }
}
