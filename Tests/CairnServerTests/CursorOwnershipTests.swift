import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnRaft
import CairnReplication
import CairnScheduling
import Testing

@testable import CairnRouter

/// Cursors end with their sessions, and those of no session when nobody asks for them.
@Suite struct CursorOwnershipTests {
    private static let second: UInt64 = 1_000_000_000
    private let idle = 600 * second
    private let clock = TestClock()
    private let gateway = NoGateway()
    private let router: Router

    init() {
        let node = NodeDescription(
            id: NodeID(rawValue: 1), clientAddress: "a:1", peerAddress: "a:2", httpAddress: "a:3")
        let layout = ClusterLayout.spread(nodes: [node], dataGroups: 1, replicas: 1)
        var next: UInt64 = 0
        router = Router(layout: layout, gateway: gateway, clock: clock) {
            next += 0x1234_5678_9ABC
            return next
        }
    }

    private func session(_ number: UInt8) -> Document {
        ["id": .binary(Binary([UInt8](repeating: number, count: 16), subtype: .uuid))]
    }

    /// Opens a cursor as `command` does whose reply has more to come.
    ///
    /// - Parameter groupCursor: under which its group has the rest; 0 when the router has all.
    private func open(_ command: Document, at groupCursor: Int64 = 0) throws -> Int64 {
        let stream = CursorStream(
            group: router.layout.dataGroups[0], node: NodeID(rawValue: 1), cursor: groupCursor,
            buffer: [["a": 1], ["a": 2]])
        let cursor = RouterCursor(router.cursors, namespace: "hill.stones", streams: [stream])
        router.cursors.table.insert(cursor)
        #expect(router.cursors.table.hasUnclaimed)
        router.cursors.table.claim(
            Reply.cursor(id: cursor.id, namespace: "hill.stones", batch: [["a": 0]], isFirst: true),
            of: ClientCommand(name: "find", database: "hill", body: command),
            now: clock.nanoseconds, wallMilliseconds: clock.wallMilliseconds)
        #expect(!router.cursors.table.hasUnclaimed)
        return cursor.id
    }

    @Test func aCursorOfNoSessionIsClosedWhenNobodyAsksForIt() throws {
        let short = try open(["find": "stones"])
        let long = try open(["find": "stones", "noCursorTimeout": true])
        clock.nanoseconds += idle + 1
        router.tick()
        #expect(router.cursors.table[short] == nil)
        #expect(router.cursors.table[long] != nil)
    }

    @Test func aCursorLivesForHalfAnHourAfterTheLastUseOfItsSession() throws {
        let used = try open(["find": "stones", "lsid": .document(session(1))])
        let left = try open(["find": "stones", "noCursorTimeout": true, "lsid": .document(session(2))])
        let minute = 60 * Self.second
        clock.nanoseconds += 29 * minute
        router.noteUse(ofSession: try #require(session(1)["id"]?.asBinary))
        router.tick()
        #expect(router.cursors.table[used] != nil && router.cursors.table[left] != nil)
        clock.nanoseconds += 2 * minute
        router.tick()
        #expect(router.cursors.table[used] != nil && router.cursors.table[left] == nil)
        clock.nanoseconds += 29 * minute
        router.tick()
        #expect(router.cursors.table.count == 0)
    }

    @Test func aSessionTakesItsCursorsWithIt() async throws {
        let first = try open(["find": "stones", "lsid": .document(session(1))])
        let second = try open(["find": "stones", "lsid": .document(session(2))])
        let free = try open(["find": "stones"])
        await router.cursors.close(ofSessions: [try #require(session(1)["id"]?.asBinary)]) { _ in true }
        #expect(router.cursors.table[first] == nil && router.cursors.table[second] != nil)
        await router.cursors.close(ofSessions: nil) { _ in true }
        #expect(router.cursors.table[second] == nil && router.cursors.table[free] != nil)
    }

    @Test func manyCursorsEndAtOnceAndTheirGroupsAreToldInTurns() async throws {
        for number in 1...100 { _ = try open(["find": "stones", "lsid": .document(session(1))], at: Int64(number)) }
        clock.isSliceSpent = true
        await router.cursors.close(ofSessions: nil) { _ in true }
        #expect(router.cursors.table.count == 0 && gateway.calls == 1)
        clock.takeNextTurn()
        #expect(gateway.calls == 2)
        clock.isSliceSpent = false
        clock.takeNextTurn()
        #expect(gateway.calls == 100 && clock.waiting.isEmpty)
    }

    @Test func idleCursorsEndInTurnsAndOneThatIsUsedMeanwhileStays() throws {
        for number in 1...100 { _ = try open(["find": "stones", "lsid": .document(session(UInt8(number)))]) }
        clock.nanoseconds += 31 * 60 * Self.second
        clock.isSliceSpent = true
        router.tick()
        #expect(router.cursors.table.count == 99)
        let used = try #require(router.cursors.table.sessionIDs.first)
        router.noteUse(ofSession: used)
        clock.isSliceSpent = false
        clock.takeNextTurn()
        #expect(router.cursors.table.count == 1 && router.cursors.table.sessionIDs == [used])
    }

    @Test func aFullTableIsNotSearchedForEachCursorThatIsRefused() throws {
        for _ in 0..<3 { _ = try open(["find": "stones"]) }
        let now = 20 * Self.second
        #expect(router.cursors.table.removeForgotten(now: now, count: 1).count == 1)
        #expect(router.cursors.table.removeForgotten(now: now + 1, count: 1).isEmpty)
        #expect(router.cursors.table.removeForgotten(now: now + Self.second, count: 1).count == 1)
    }

    @Test func anIDSaysWhichLoopHasTheCursor() throws {
        for place in [0, 1, 5, 63] {
            router.cursors.table.place = place
            for _ in 0..<20 {
                let id = try open(["find": "stones"])
                #expect(id > 0 && CursorTable.place(of: id) == place)
            }
        }
    }

    @Test func idleCursorsAreShownWithWhatTheyGaveAndToWhom() async throws {
        let padding = String(repeating: "x", count: 10_000)
        let id = try open(["find": "stones", "filter": ["a": 1], "lsid": .document(session(3))])
        _ = try open(["find": "stones", "filter": ["a": .string(BSONString(padding))]])
        router.cursors.table.noteBatch(of: id, documents: 4, wallMilliseconds: 9_000)
        let shown = await router.cursors.idle(host: "a:1")
        #expect(shown.count == 2)
        let document = try #require(shown.first { $0["cursor"]?.asDocument?["cursorId"] == .int64(id) })
        #expect(document["type"] == "idleCursor" && document["ns"] == "hill.stones" && document["host"] == "a:1")
        #expect(document["lsid"] == .document(session(3)))
        let cursor = try #require(document["cursor"]?.asDocument)
        #expect(cursor["nDocsReturned"] == .int64(5) && cursor["nBatchesReturned"] == .int64(2))
        #expect(cursor["createdDate"] == .date(milliseconds: 5_000))
        #expect(cursor["lastAccessDate"] == .date(milliseconds: 9_000))
        #expect(cursor["originatingCommand"]?.asDocument?["filter"] == ["a": 1])
        #expect(shown.allSatisfy { $0.byteCount < 4_000 })
    }
}

private final class TestClock: Scheduler {
    var nanoseconds: UInt64 = 1_000
    var wallMilliseconds: Int64 = 5_000
    var isSliceSpent = false
    private(set) var waiting: [() -> Void] = []
    func schedule(afterNanoseconds delay: UInt64, _ work: @escaping () -> Void) {}
    func yield(_ work: @escaping () -> Void) { waiting.append(work) }
    func takeNextTurn() { for work in exchange(&waiting, with: []) { work() } }
}

private final class NoGateway: GroupGateway {
    private(set) var calls = 0
    var ownNode: NodeID? { nil }
    func call(
        _ request: GroupRequest, to group: GroupID, at node: NodeID, deadline: UInt64,
        completion: @escaping (Result<GroupReply, GroupFailure>) -> Void
    ) {
        calls += 1
        completion(.failure(.unavailable("nobody is there")))
    }
    func leader(of group: GroupID) -> NodeID? { nil }
    func adopt(_ layout: ClusterLayout) {}
}
