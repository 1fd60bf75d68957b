import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnReplica
import CairnRouter
import CairnTestSupport
import Testing

/// Change streams where time and the order of messages are the test's to choose.
@MainActor @Suite struct StreamTests {
    private static let day: UInt64 = 86_400_000_000_000
    private let cluster: TestCluster

    init() async throws {
        cluster = try TestCluster(groups: 3, routers: 2)
        for group in cluster.groups.values { group.replica.clusterLevel = .safeguards }
        try await tick()
        try await cluster.ok(["create": "c", "placement": "single"])
    }

    private func tick() async throws {
        _ = try await cluster.runTogether([]) { [cluster] in
            for (_, group) in cluster.groups.sorted(by: { $0.key < $1.key }) { group.replica.tick() }
        }
    }

    private static func watch(_ name: Value, _ options: Document = [:], _ stages: [Value] = []) -> Document {
        [
            "aggregate": name, "pipeline": .array(BSONArray([["$changeStream": .document(options)]] + stages)),
            "cursor": [:],
        ]
    }

    private func open(_ name: Value = "c", _ options: Document = [:], _ stages: [Value] = []) async throws
        -> (more: Document, token: Value)
    {
        let cursor = try #require(try await cluster.ok(Self.watch(name, options, stages))["cursor"]?.asDocument)
        let more: Document = ["getMore": cursor["id"]!, "collection": name == 1 ? "$cmd.aggregate" : name]
        return (more, try #require(cursor["postBatchResumeToken"]))
    }

    /// `operationType collection` of all that has happened.
    private func events(_ more: Document) async throws -> [String] {
        var found: [String] = []
        while let batch = try await cluster.ok(more)["cursor"]?.asDocument?["nextBatch"]?.asArray, !batch.isEmpty {
            found += batch.compactMap(\.asDocument).map {
                "\($0["operationType"]!.stringValue!) \($0["ns"]?.asDocument?["coll"]?.stringValue ?? "")"
            }
            if found.last == "invalidate " { break }
        }
        return found
    }

    private var recordings: Int { (1...3).reduce(0) { $0 + cluster.group($1).replica.database.catalog.recordingCount } }

    @Test func F08_aDocumentIsLookedUpForAsLongAsItsGroupIsCrowded() async throws {
        try await cluster.ok(["insert": "c", "documents": [["_id": 1]]])
        let stream = try await open("c", ["fullDocument": "updateLookup"])
        try await cluster.ok(["update": "c", "updates": [["q": ["_id": 1], "u": ["$set": ["n": 1]]]]])
        let end = cluster.clock.nanoseconds + 15_000_000_000
        cluster.isCrowded = { [clock = cluster.clock] request, _ in
            [.find, .aggregate].contains(request.operation) && clock.nanoseconds < end
        }
        #expect(try await events(stream.more) == ["update c"])
        #expect(cluster.clock.nanoseconds >= end)
    }

    @Test func aClientsRouterThatHasMissedTheRiseOfTheLevelAsksBeforeItRefusesOrKeepsSilent() async throws {
        for router in cluster.routers {
            router.level = .first
            router.caller.askForLevel = { [unowned router] in router.level = .safeguards }
        }
        let stream = try await open(1)
        _ = try await cluster.run(["dropDatabase": 1], router: 1)
        #expect(try await events(stream.more) == ["drop c", "dropDatabase ", "invalidate "])
    }

    @Test(arguments: [["drop": "c"], ["renameCollection": "test.c", "to": "test.d"]] as [Document])
    func C28_whatIsWrittenBeforeGroupsHearOfTheCatalogsChangeFollowsTheCatalog(change: Document) async throws {
        _ = try await cluster.run(["insert": "c", "documents": [["_id": 1]]], router: 1)
        let stream = try await open(1)
        let (name, isDrop) = (change.first!.name.string, change["drop"] != nil)
        cluster.delays = { request, group in
            group != .meta && [.dropCollection, .installDescriptor].contains(request.operation) ? 2_000_000_000 : nil
        }
        var late = Document()
        _ = try await cluster.runTogether([ClientCommand(name: name, database: isDrop ? "test" : "admin", body: change)]
        ) {
            await withCheckedContinuation { cluster.clock.schedule(afterNanoseconds: 1_000_000_000, $0.resume) }
            late = await cluster.routers[1].run(ClientCommand(test: ["insert": "c", "documents": [["_id": 2]]]))
        }
        cluster.delays = { _, _ in nil }
        #expect(late["n"] == 1)
        let expected = isDrop ? ["drop c"] : ["rename c", "insert d"]
        #expect(try await events(stream.more) == expected)
        #expect(try await events(open(1, ["resumeAfter": stream.token]).more) == expected)
    }

    @Test func nothingIsRecordedOfWhatNobodyWatches() async throws {
        #expect(recordings == 0)
        _ = try await open("other")
        _ = try await cluster.insert("c", [["_id": 1]])
        let all = EventsBody(after: ChangePosition(after: .zero), in: nil, bytesMax: 1 << 20).document
        for number in 1...3 {
            var records: [Document]?
            cluster.group(number).replica.execute(GroupRequest(.events, collection: .system, body: all)) {
                records = try? $0.get().documents
            }
            _ = try await cluster.runTogether([]) { await Task.yield() }
            #expect(records == [])
        }
    }

    @Test func manyStreamsCostTheGroupsNoMoreThanOneAndOtherGroupsNothing() async throws {
        var streams: [Document] = []
        for number in 0..<50 as Range<Int32> {
            streams.append(try await open("c", [:], [["$match": ["fullDocument._id": .int32(number)]]]).more)
        }
        var asked: [GroupID] = []
        cluster.onRequest = { request, group in if request.operation == .events { asked.append(group) } }
        let commands = (streams + [["insert": "c", "documents": [["_id": 7]]]]).map(ClientCommand.init(test:))
        let counts = try await cluster.runTogether(commands).map {
            $0["cursor"]?.asDocument?["nextBatch"]?.asArray?.count
        }
        #expect(counts.dropLast() == (0..<50).map { $0 == 7 ? 1 : 0 }[...])
        #expect(asked.count < 10 && Set(asked).count <= 2, "\(asked)")
    }

    @Test func C28_aTokenHoldsForHoursAndAfterTheWindowItIsRefusedAndRecordingEnds() async throws {
        let stream = try await open()
        try await cluster.ok(["killCursors": "c", "cursors": [stream.more["getMore"]!]])
        for _ in 0..<12 { cluster.routers[0].tick() }
        _ = try await cluster.insert("c", [["_id": 1]])
        cluster.clock.advance(nanoseconds: Self.day / 2)
        try await tick()
        _ = try await cluster.insert("c", [["_id": 2]])
        let resumed = try await open("c", ["resumeAfter": stream.token])
        #expect(try await events(resumed.more) == ["insert c", "insert c"])
        cluster.clock.advance(nanoseconds: 2 * Self.day)
        try await tick()
        try await cluster.fails(.changeStreamHistoryLost, Self.watch("c", ["resumeAfter": stream.token]))
        cluster.clock.advance(nanoseconds: 2 * Self.day)
        for _ in 0..<2 {
            cluster.clock.advance(nanoseconds: 61_000_000_000)
            try await tick()
        }
        #expect(recordings == 0)
        #expect((1...3).allSatisfy { cluster.group($0).replica.oldestChange == nil })
    }

    @Test func aGroupThatIsGoneEndsAStreamWithAnErrorAfterWhichDriversResume() async throws {
        let stream = try await open(1)
        cluster.down = [GroupID(2)]
        cluster.routers[0].tick()
        let reply = try await cluster.fails(.hostUnreachable, stream.more.appending("maxTimeMS", 60_000))
        #expect(reply["errorLabels"] == ["ResumableChangeStreamError"])
    }

    @Test func aReplicaThatIsGivenUpLetsGoOfThoseWhoWaitForIt() async throws {
        let replica = cluster.group(1).replica
        var answers = 0
        replica.share(through: .max, deadline: .max) { if $0 == nil { answers += 1 } }
        let body = EventsBody(after: ChangePosition(after: .zero), in: nil, bytesMax: 1).waiting(as: 1).document
        replica.execute(GroupRequest(.events, collection: .system, body: body)) { _ in answers += 1 }
        _ = try await cluster.runTogether([]) { await Task.yield() }
        #expect(answers == 0)
        replica.dismissAll()
        #expect(answers == 2)
    }

    @Test func E25_noTokenHoweverMadeCrashesARouter() async throws {
        var random = SeededGenerator(seed: Seeds.range(count: 1).lowerBound)
        let text = Array(try #require(try await open().token.asDocument?["_data"]?.stringValue).utf8)
        for _ in 0..<100 {
            var other = text + (0..<random.next() % 3 * 20).map { _ in 0x46 }
            for _ in 0..<random.next() % 12 {
                other[Int(random.next() % UInt64(other.count))] = random.oneIn(2) ? 0x30 : 0x46
            }
            let token: Value = ["_data": .text(String(decoding: other.dropLast(Int(random.next() % 5)), as: UTF8.self))]
            let reply = try await cluster.run(Self.watch("c", ["startAfter": token]))
            guard let id = reply["cursor"]?.asDocument?["id"] else {
                #expect([9, 280, 286].contains(reply["code"]), "\(reply)")
                continue
            }
            try await cluster.ok(["getMore": id, "collection": "c", "maxTimeMS": 1])
        }
    }
}
