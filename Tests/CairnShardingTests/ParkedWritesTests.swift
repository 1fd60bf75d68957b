import CairnBSON
import CairnDatabase
import CairnRaft
import CairnSimulator
import Testing

@testable import CairnReplica
@testable import CairnSharding

/// A herd of writes in one collection of a group, and a single write in another.
@Suite final class ParkedWritesTests {
    private let clock = TestClock()
    private let group: TestGroup
    private let (hot, other) = (CollectionID(100), CollectionID(101))
    private let herd = 300
    /// In the order of the answers.
    private var written: [Int] = []
    private var refused = 0

    init() throws {
        group = try TestGroup(
            GroupID(1), node: NodeID(rawValue: 1), clock: clock, disk: SimulatedFileSystem(seed: 1), cutsEarly: false)
        try group.becomeLeader()
        for (id, name) in [(hot, "hot"), (other, "other")] {
            let descriptor = CollectionDescriptor(
                id: id, uuid: Array(0..<16), database: "d", name: name, placement: .spread,
                chunks: [Chunk(.all, group: 1)])
            let request = GroupRequest(.installDescriptor, collection: id, epoch: 1, body: descriptor.document)
            group.replica.execute(request) { _ in }
            try group.settle()
        }
        clock.nanosecondsOfReading = 10_000
        clock.isBesideHerd = true
        for id in 0..<herd { insert(id, into: hot) }
        clock.isTurnOver = false
        try group.settle()
    }

    private func insert(_ id: Int, into collection: CollectionID) {
        let request = GroupRequest(.insert, collection: collection, epoch: 1, documents: [["_id": Value(id)]])
        group.replica.execute(request) { if case .success = $0 { self.written.append(id) } else { self.refused += 1 } }
    }

    /// - Returns: how many turns it took.
    @discardableResult
    private func finish() throws -> Int {
        var turns = 0
        while clock.advanceToNextTimer() {
            try group.settle()
            turns += 1
        }
        return turns
    }

    @Test func F10_aHerdHasOneShareInATurnAndManySharesInALogEntry() throws {
        for _ in 0..<10 { group.replica.flush() }
        #expect(group.replica.room.countForTerm > herd - 10)
        let before = group.proposals
        insert(herd, into: hot)
        let turns = try finish()
        #expect(written == Array(0...herd))
        #expect(group.proposals - before > 1 && group.proposals - before < turns / 10)
        #expect(group.replica.isIdle)
    }

    @Test func F10_aWriteToAnotherCollectionWaitsNeitherForTheHerdNorForItsEntry() throws {
        #expect(clock.advanceToNextTimer() && group.replica.gathersHerd)
        insert(-1, into: other)
        try group.settle()
        #expect(written.last == -1 && written.count < 20)
        try finish()
    }

    @Test func F10_allOfAHerdHearThatTheOfficeIsLostAndTheNextTermTakesWrites() throws {
        #expect(clock.advanceToNextTimer() && group.replica.gathersHerd)
        try group.loseOffice(losingEntries: true)
        #expect(written.count + refused == herd && refused > 0)
        try group.becomeLeader()
        insert(herd, into: hot)
        try group.settle()
        #expect(written.last == herd)
    }
}
