import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnRaft
import CairnSimulator
import Testing

@testable import CairnReplica
@testable import CairnRouter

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
        (clock.isSliceSpent, clock.timeSliceNanoseconds) = (true, 250_000)
        for id in 0..<herd { insert(id, into: hot) }
        clock.isSliceSpent = false
    }

    private func insert(_ id: Int, into collection: CollectionID) {
        let request = GroupRequest(.insert, collection: collection, epoch: 1, documents: [["_id": Value(id)]])
        group.replica.execute(request) { if case .success = $0 { self.written.append(id) } else { self.refused += 1 } }
    }

    @Test func F10_aFlushEvaluatesOneTimeSliceOfThemAndAllKeepTheirOrder() throws {
        let before = group.proposals
        group.replica.flush()
        #expect(group.replica.context.queues.waitsForEvaluation)
        insert(herd, into: hot)
        try group.settle()
        #expect(written == Array(0...herd))
        #expect(group.proposals - before > 1 && group.replica.isIdle)
    }

    @Test func F10_aWriteToAnotherCollectionDoesNotWaitForAllOfThem() throws {
        insert(-1, into: other)
        try group.settle()
        #expect(try #require(written.firstIndex(of: -1)) < herd / 4)
    }

    @Test func F10_allOfAHerdHearThatTheOfficeIsLostAndTheNextTermTakesWrites() throws {
        group.replica.flush()
        try group.loseOffice(losingEntries: true)
        #expect(written.count + refused == herd && refused > 0)
        try group.becomeLeader()
        insert(herd, into: hot)
        try group.settle()
        #expect(written.last == herd)
    }
}
