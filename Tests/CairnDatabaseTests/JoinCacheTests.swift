import CairnBSON
import CairnBase
import CairnSimulator
import CairnStorage
import CairnTestSupport
import Testing

@testable import CairnDatabase

@Suite struct JoinCacheTests {
    /// A group whose collection is joined with itself.
    private func group(_ cache: JoinCache) throws -> TestGroup {
        var options = GroupDatabaseOptions()
        options.joinCache = cache
        let group = try TestGroup(options: options)
        try group.start([.on(1, ["f": 1])])
        return group
    }

    private func join(_ group: TestGroup, local: String, foreign: String, at version: Version? = nil) throws
        -> [Document]
    {
        var request = group.request(
            .aggregate,
            [
                "pipeline": [
                    ["$sort": ["_id": 1]],
                    [
                        "$lookup": [
                            "from": "c", "localField": Value(local), "foreignField": Value(foreign), "as": "found",
                        ]
                    ],
                ], "batchSize": 1_000_000,
                "joined": [
                    [
                        "name": "c", "id": .int64(Int64(TestGroup.collection.rawValue)),
                        "epoch": .int64(Int64(group.epoch)),
                    ]
                ],
            ])
        request.readVersion = version
        return try group.run(request).documents
    }

    @Test func documentsAreReadOnceWhileNobodyChangesThem() throws {
        let cache = JoinCache()
        let group = try group(cache)
        for id in 0..<20 { try group.insert(["_id": Value(id), "f": Value(id % 5), "l": Value(id % 3)]) }
        let first = try join(group, local: "l", foreign: "f")
        #expect(first.count == 20 && first[1]["found"]?.asArray?.count == 4)
        let side = JoinCache.Side(collection: TestGroup.collection, epoch: group.epoch, field: "f")
        func known() -> (found: [Document], missing: [Value]) {
            cache.find([0, 1, 2, 3], on: side, in: [group.engine], at: group.engine.lastVersion)
        }
        #expect(known().found.count == 12 && known().missing == [3])
        #expect(try join(group, local: "l", foreign: "f") == first)
        try group.update(["_id": 6], ["$set": ["f": 2]])
        #expect(known().found.isEmpty)
        let second = try join(group, local: "l", foreign: "f")
        #expect(second[1]["found"]?.asArray?.count == 3 && second[2]["found"]?.asArray?.count == 5)
    }

    /// Beside a group that remembers nothing, whatever is written in between and at whatever version is read.
    @Test(arguments: 1...20)
    func joinsFindWhatTheyFindWithoutIt(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        // So little that it is full now and then.
        let groups = [try group(JoinCache(bytesMax: 700)), try group(JoinCache(bytesMax: 0))]
        let values: [Value] = [
            0, 1, 2.0, 3, "a", .null, [1, 2], ["a", .null], [], ["k": 1], .regex(RegularExpression(pattern: "a")),
        ]
        var versions: [Version] = []
        for step in 0..<120 {
            let id = Value(Int.random(in: 0..<12, using: &random))
            var fields: Document = ["_id": id]
            for name in ["f", "l"] where Int.random(in: 0..<6, using: &random) > 0 {
                fields.set(name, values.randomElement(using: &random)!)
            }
            let action = Int.random(in: 0..<8, using: &random)
            let (local, foreign) = [("l", "f"), ("f", "l"), ("l", "_id")].randomElement(using: &random)!
            let version = Bool.random(using: &random) ? versions.randomElement(using: &random) : nil
            var found: [[Document]] = []
            for group in groups {
                switch action {
                case 0: try group.delete(["_id": id])
                case 1, 2: try group.update(["_id": id], .document(fields), ["upsert": true])
                default: break
                }
                found.append(try join(group, local: local, foreign: foreign, at: version))
            }
            #expect(
                found[0] == found[1],
                "seed \(seed), step \(step), \(local) = \(foreign) at \(version.map { "\($0)" } ?? "now")")
            #expect(groups[0].engine.lastVersion == groups[1].engine.lastVersion)
            versions.append(groups[0].engine.lastVersion)
        }
    }
}
