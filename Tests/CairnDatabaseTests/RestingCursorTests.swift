import CairnBSON
import CairnProtocol
import CairnSimulator
import Testing

@testable import CairnDatabase
@testable import CairnQuery

/// Cursors whose clients take their time.
@Suite("Idle cursors") struct RestingCursorTests {
    private let memory: MemoryAccount
    private let folder: SpillFolder?
    private let group: TestGroup

    private static let count = 1_000

    init() throws { try self.init(hasDisk: true) }

    private init(hasDisk: Bool, memoryBytes: Int = 8 << 20, diskBytes: Int = 1 << 30) throws {
        memory = MemoryAccount(bytesMax: memoryBytes)
        var options = GroupDatabaseOptions()
        options.queryMemory = memory
        let files = SimulatedFileSystem(seed: 5)
        folder = hasDisk ? try SpillFolder(in: "/node/spill", files, bytesMax: diskBytes, reserveBytes: 0) : nil
        options.spill = folder
        group = try TestGroup(options: options)
        try group.start()
        let pad = Value(String(repeating: "x", count: 1_000))
        let documents = (0..<Self.count).map { (number: Int) -> Document in
            let order = number * 37 % Self.count
            return ["_id": Value(number), "r": Value(order), "p": pad]
        }
        try group.run(group.request(.insert, [:], documents))
    }

    private func open(_ operation: GroupOperation, _ body: Document) throws -> (first: [Document], cursor: Value) {
        let reply = try group.run(group.request(operation, body))
        return (reply.documents, try #require(reply.body["cursor"]))
    }

    private func rest(of cursor: Value, batchSize: Int) throws -> [Document] {
        var found: [Document] = []
        while true {
            let reply = try group.run(group.request(.getMore, ["cursor": cursor, "batchSize": Value(batchSize)]))
            found += reply.documents
            if reply.body["exhausted"] == true { return found }
        }
    }

    private static let queries: [(GroupOperation, Document)] = [
        (.find, ["sort": ["r": 1], "batchSize": 2]),
        (.find, ["sort": ["r": 1], "batchSize": 2, "allowDiskUse": false]),
        (.aggregate, ["pipeline": [["$sort": ["r": 1]]], "batchSize": 2]),
        (
            .aggregate,
            [
                "pipeline": [
                    ["$group": ["_id": "$r", "r": ["$first": "$r"], "p": ["$first": "$p"]]], ["$sort": ["r": 1]],
                ],
                "batchSize": 2,
            ]
        ),
        (
            .aggregate,
            [
                "pipeline": [["$setWindowFields": ["sortBy": ["r": 1], "output": ["n": ["$documentNumber": [:]]]]]],
                "batchSize": 2,
            ]
        ),
        (
            .aggregate,
            [
                "pipeline": [
                    ["$facet": ["a": [["$sort": ["r": 1]]]]], ["$unwind": "$a"], ["$replaceWith": "$a"],
                ],
                "batchSize": 2,
            ]
        ),
    ]

    @Test("leave the memory to others, and go on where they were", arguments: Self.queries.indices)
    func manyCursors(query: Int) throws {
        let (operation, body) = Self.queries[query]
        // Each holds a megabyte, and all may hold eight.
        let cursors = try (0..<20).map { _ in try open(operation, body) }
        #expect(memory.heldBytes <= 4 << 20)
        #expect(folder!.heldBytes > 0)
        let small = group.request(.find, ["filter": ["_id": ["$lt": 200]], "sort": ["r": 1], "batchSize": 201])
        #expect(try group.run(small).documents.count == 200)
        for (first, cursor) in cursors.prefix(3) + cursors.suffix(3) {
            #expect(first.count == 2)
            let found = try first + rest(of: cursor, batchSize: 170)
            #expect(found.map { $0["r"]?.intExactly } == Array(0..<Self.count))
        }
        let others = cursors.dropFirst(3).dropLast(3).map(\.cursor)
        try group.run(group.request(.killCursors, ["cursors": .array(BSONArray(others))]))
        #expect(folder!.heldBytes == 0)
        #expect(memory.heldBytes == 0)
    }

    /// Its parsed form counts for more than all resting cursors may hold.
    private static let longFilter: Document = ["r": ["$in": .array(BSONArray((0..<10_000).map { Value($0) }))]]

    @Test(arguments: [GroupOperation.find, .aggregate], [0, 2])
    func F07_aLongQueryGivesWayToItsResults(operation: GroupOperation, batchSize: Int) throws {
        let filter = Value.document(Self.longFilter)
        let body: Document = operation == .find ? ["filter": filter] : ["pipeline": [["$match": filter]]]
        let (first, cursor) = try open(operation, body.appending("batchSize", Value(batchSize)))
        #expect(folder!.heldBytes > 0)
        try group.run(group.request(.insert, [:], [["_id": -1, "r": 1]]))
        let found = try first + rest(of: cursor, batchSize: 170)
        #expect(found.compactMap { $0["_id"]?.intExactly }.sorted() == Array(0..<Self.count))
        #expect(folder!.heldBytes == 0)
    }

    @Test func F07_resultsFarLargerThanTheirQueryGoOnBehindThoseOnTheDisk() throws {
        let wide: Value = ["$concat": .array(BSONArray(Array(repeating: "$p", count: 40)))]
        let stages: Value = [["$match": .document(Self.longFilter)], ["$set": ["p": wide]]]
        let (first, cursor) = try open(.aggregate, ["pipeline": stages, "batchSize": 2])
        #expect(folder!.heldBytes > 0)
        let found = try first + rest(of: cursor, batchSize: 170)
        #expect(found.compactMap { $0["_id"]?.intExactly }.sorted() == Array(0..<Self.count))
    }

    @Test func F07_anErrorThatWasReadAheadComesInItsPlace() throws {
        let quotient: Value = ["$divide": [1, ["$subtract": ["$_id", 500]]]]
        let stages: Value = [["$match": .document(Self.longFilter)], ["$sort": ["_id": 1]], ["$set": ["q": quotient]]]
        let (_, cursor) = try open(.aggregate, ["pipeline": stages, "batchSize": 2])
        let more = group.request(.getMore, ["cursor": cursor, "batchSize": 300])
        #expect(try group.run(more).documents.map { $0["_id"]?.intExactly } == Array(2..<302))
        #expect(try group.error(more).message.contains("zero"))
        #expect(folder!.heldBytes == 0)
    }

    @Test func F07_aLongQueryStaysWhereTheDiskIsFull() throws {
        let other = try RestingCursorTests(hasDisk: true, diskBytes: 1)
        let (first, cursor) = try other.open(.find, ["filter": .document(Self.longFilter), "batchSize": 2])
        let found = try first + other.rest(of: cursor, batchSize: 170)
        #expect(found.compactMap { $0["_id"]?.intExactly }.sorted() == Array(0..<Self.count))
    }

    @Test("keep what they have where there is no disk, and small queries have room all the same")
    func withoutDisk() throws {
        let other = try RestingCursorTests(hasDisk: false)
        let body: Document = ["sort": ["r": 1], "batchSize": 2]
        var cursors: [(first: [Document], cursor: Value)] = []
        #expect {
            for _ in 0..<20 { cursors.append(try other.open(.find, body)) }
        } throws: {
            guard case .error(let error)? = $0 as? GroupFailure else { return false }
            return error.code == .exceededMemoryLimit
        }
        #expect(cursors.count > 2)
        let small = other.group.request(.find, ["filter": ["_id": ["$lt": 200]], "sort": ["r": 1], "batchSize": 201])
        #expect(try other.group.run(small).documents.count == 200)
        #expect(try other.rest(of: cursors[0].cursor, batchSize: 500).count == Self.count - 2)
    }

    @Test("A document that is too large for a client is an error, and no cursor is left")
    func largeAnswers() throws {
        let group = try RestingCursorTests(hasDisk: true, memoryBytes: 1 << 30).group
        let wide: Value = ["$concat": .array(BSONArray(Array(repeating: "$p", count: 20)))]
        let stages: Value = [["$group": ["_id": .null, "all": ["$push": wide]]]]
        #expect(try group.run(group.request(.aggregate, ["pipeline": stages])).documents[0].byteCount > 19 << 20)
        let answer = group.request(.aggregate, ["pipeline": stages, "isAnswer": true])
        #expect(try group.error(answer).code == .bsonObjectTooLarge)
        #expect(group.database.openCursorCount == 0)
    }
}
