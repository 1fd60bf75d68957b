import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnRaft
import CairnReplica
import CairnReplication
import CairnRouter
import CairnSimulator
import CairnStorage
import CairnTestSupport
import Testing

@Suite("A replica and its requests")
struct DataGroupTests {
    private let clock = TestClock()
    private let disk = SimulatedFileSystem(seed: 1)
    private let descriptor = CollectionDescriptor(
        id: CollectionID(100), uuid: Array(0..<16), database: "d", name: "c", placement: .single,
        chunks: [Chunk(.all, group: 1)])

    private func makeGroup() throws -> TestGroup {
        let group = try TestGroup(GroupID(1), node: NodeID(rawValue: 1), clock: clock, disk: disk)
        try group.becomeLeader()
        var installed = false
        group.replica.execute(
            GroupRequest(.installDescriptor, collection: descriptor.id, epoch: 1, body: descriptor.document)
        ) { result in
            if case .success = result { installed = true }
        }
        try group.settle()
        #expect(installed)
        return group
    }

    private func insert(_ id: Int32) -> GroupRequest {
        GroupRequest(.insert, collection: descriptor.id, epoch: 1, documents: [["_id": .int32(id)]])
    }

    private var count: GroupRequest {
        GroupRequest(.count, collection: descriptor.id, epoch: 1, body: ["query": [:]])
    }

    @Test func writesOfATurnBecomeOneEntry() throws {
        let group = try makeGroup()
        let before = group.proposals
        var answers = 0
        for id in Int32(0)..<200 { group.replica.execute(insert(id)) { _ in answers += 1 } }
        #expect(answers == 0, "nothing is acknowledged before it is applied")
        try group.settle()
        #expect(answers == 200)
        #expect(group.proposals == before + 1)
    }

    @Test func entriesGrowWhileOthersAreUnderWay() throws {
        let group = try makeGroup()
        let before = group.proposals
        group.commits = false
        var answers = 0
        for id in Int32(0)..<200 {
            group.replica.execute(insert(id)) { _ in answers += 1 }
            try group.turn()
        }
        #expect(group.proposals == before + 2, "two are in flight, the rest gathers")
        group.commits = true
        try group.settle()
        #expect(answers == 200)
        #expect(group.proposals == before + 3)
    }

    @Test func whatFillsAnEntryGoesOutHoweverManyAreUnderWay() throws {
        let group = try makeGroup()
        let before = group.proposals
        group.commits = false
        let stone = Value(String(repeating: "stone", count: 2_000))
        for entry in 1...5 {
            for id in Int32(0)..<7 {
                #expect(!group.replica.hasFullEntry, "\(id) documents of 10 kB are not worth an entry yet")
                let document: Document = ["_id": .int32(Int32(entry) * 10 + id), "text": stone]
                group.replica.execute(
                    GroupRequest(.insert, collection: descriptor.id, epoch: 1, documents: [document])
                ) { _ in }
            }
            #expect(group.replica.hasFullEntry)
            group.replica.flush()
            #expect(group.proposals == before + entry)
        }
        group.commits = true
        try group.settle()
    }

    @Test func aReadUnderTheLeaseIsAnsweredAtOnce() throws {
        let group = try makeGroup()
        group.replica.execute(insert(1)) { _ in }
        try group.settle()
        var answer: Int64?
        group.replica.execute(count) { answer = try? $0.get().body["n"]?.int64Exactly }
        #expect(answer == 1)
    }

    @Test func aLongReadIsAnsweredByTheReadersAndSeesTheStateAtItsBeginning() throws {
        let group = try makeGroup()
        for id in Int32(0)..<50 { group.replica.execute(insert(id)) { _ in } }
        try group.settle()
        var answer: Int64?
        group.replica.execute(request(.count, body: ["query": ["_id": ["$gte": 0]]])) {
            answer = try? $0.get().body["n"]?.int64Exactly
        }
        #expect(answer == nil && group.replica.pendingRequests == 1)
        group.replica.execute(insert(50)) { _ in }
        group.replica.flush()
        try group.loseOffice(losingEntries: false)
        #expect(answer == 50, "the lease held when it began, whoever leads when it ends")
        #expect(group.replica.pendingRequests == 0)
    }

    @Test func aWriteThatIsReadForGoesToTheNextLeaderWhenOfficeIsLostMeanwhile() throws {
        let group = try makeGroup()
        for id in Int32(0)..<50 { group.replica.execute(insert(id)) { _ in } }
        try group.settle()
        let update = GroupRequest(
            .update, collection: descriptor.id, epoch: 1, documents: [["q": ["_id": 7], "u": ["$set": ["a": 1]]]])
        var results: [String] = []
        for _ in 0..<2 {
            try group.loseOffice(losingEntries: false)
            try group.forgetBlocks()
            try group.becomeLeader()
            group.replica.execute(update) { result in
                switch result {
                case .success(let reply): results.append("\(reply.body)")
                case .failure(.notLeader): results.append("not leader")
                case .failure(let failure): results.append("\(failure)")
                }
            }
            #expect(!group.readers.isIdle, "the document is on the disk")
        }
        try group.settle()
        #expect(results == ["not leader", #"{"n":1,"nModified":1}"#])
        #expect(group.replica.pendingRequests == 0)
    }

    /// A leader that stood still may have been replaced meanwhile: what it knows is old then, and "no document matches"
    /// is as wrong as an old document.
    @Test(arguments: [GroupOperation.update, .delete, .findAndModify, .insert])
    func aWriteThatChangesNothingIsAnsweredOnlyByWhoStillLeads(operation: GroupOperation) throws {
        let group = try makeGroup()
        group.replica.execute(insert(1)) { _ in }
        try group.settle()
        let request =
            switch operation {
            case .update: request(.update, documents: [["q": ["_id": 2], "u": ["$set": ["a": 1]]]])
            case .delete: request(.delete, documents: [["q": ["_id": 2], "limit": 1]])
            case .findAndModify: request(.findAndModify, body: ["query": ["_id": 2], "update": ["$set": ["a": 1]]])
            default: request(.insert, documents: [["_id": 1]])
            }
        var results: [String] = []
        func note(_ result: Result<GroupReply, GroupFailure>) {
            switch result {
            case .success: results.append("answered")
            case .failure(.notLeader): results.append("not leader")
            case .failure(let failure): results.append("\(failure)")
            }
        }
        let before = group.proposals
        group.replica.execute(request, completion: note)
        #expect(results == ["answered"], "the lease holds")
        group.hasLease = false
        group.replica.execute(request, completion: note)
        #expect(results.count == 1, "the lease has run out")
        try group.settle()
        #expect(results == ["answered", "answered"], "a majority confirmed that this node leads")
        group.replica.execute(request, completion: note)
        try group.loseOffice(losingEntries: false)
        #expect(results == ["answered", "answered", "not leader"], "another may lead")
        #expect(group.proposals == before && group.replica.pendingRequests == 0)
    }

    @Test func aWriteThatSawWhatHasNotCommittedNeedsTheLeaseToo() throws {
        let group = try makeGroup()
        group.commits = false
        group.replica.execute(insert(1)) { _ in }
        try group.turn()
        var isAnswered = false
        group.replica.execute(request(.delete, documents: [["q": ["_id": 2], "limit": 1]])) { _ in isAnswered = true }
        // What was under way commits after the process stood still, by acknowledgements from before.
        group.hasLease = false
        group.commits = true
        try group.turn()
        group.replica.flush()
        #expect(!isAnswered)
        try group.settle()
        #expect(isAnswered)
    }

    private func request(
        _ operation: GroupOperation, body: Document = [:], documents: [Document] = []
    ) -> GroupRequest {
        GroupRequest(operation, collection: descriptor.id, epoch: 1, body: body, documents: documents)
    }

    /// On a full disk, or without a majority, there may never be room.
    @Test func F10_aLargeDocumentThatWaitsForRoomIsAnsweredWhenItIsNotToBeWritten() throws {
        let group = try makeGroup()
        group.commits = false
        let text = Value(String(repeating: "x", count: 3 << 20))
        var outcomes: [Int32: String] = [:]
        func write(_ id: Int32, _ prepare: (inout GroupRequest) -> Void = { _ in }) {
            var insertion = request(.insert, documents: [["_id": .int32(id), "text": text]])
            prepare(&insertion)
            group.replica.execute(insertion) { result in
                outcomes[id] =
                    switch result {
                    case .success: "written"
                    case .failure(.error(let error)): "\(error.code)"
                    case .failure(.unavailable): "too late"
                    case .failure(let failure): "\(failure)"
                    }
            }
        }
        func wait() throws {
            // Whatever the group looks after by itself; it looks for room every 10 ms.
            for _ in 0..<3 {
                _ = clock.advanceToNextTimer()
                try group.turn()
            }
        }
        write(1)
        write(2) { $0.token = 77 }
        write(3) { $0.budgetMilliseconds = 5 }
        write(4)
        try wait()
        #expect(outcomes == [3: "too late"])
        group.replica.execute(GroupRequest(.interrupt, collection: .system, body: ["token": 77])) { _ in }
        try wait()
        #expect(outcomes == [2: "Interrupted(11601)", 3: "too late"])
        group.room = .none("/data is full")
        try wait()
        #expect(outcomes == [2: "Interrupted(11601)", 3: "too late", 4: "OutOfDiskSpace(14031)"])
        group.room = .ample
        write(5)
        group.commits = true
        try group.settle()
        #expect(outcomes[1] == "written" && outcomes[5] == "written")
    }

    @Test func aReadWithoutALeaseWaitsForARound() throws {
        let group = try makeGroup()
        group.hasLease = false
        var answer: Int64?
        group.replica.execute(count) { answer = try? $0.get().body["n"]?.int64Exactly }
        #expect(answer == nil)
        try group.settle()
        #expect(answer == 0)
    }

    @Test func aFollowerRefusesAndALostOfficeLeavesWritesUnknown() throws {
        let group = try makeGroup()
        group.commits = false
        var failures: [String] = []
        group.replica.execute(insert(1)) { result in
            if case .failure(.unavailable) = result { failures.append("unavailable") }
        }
        try group.turn()
        try group.loseOffice(losingEntries: true)
        #expect(failures == ["unavailable"])
        group.replica.execute(insert(2)) { result in
            if case .failure(.notLeader) = result { failures.append("not leader") }
        }
        group.replica.execute(count) { result in
            if case .failure(.notLeader) = result { failures.append("not leader") }
        }
        #expect(failures == ["unavailable", "not leader", "not leader"])
        #expect(group.replica.pendingRequests == 0)
    }

    @Test func aNewLeaderTakesWritesOnceItsFirstEntryIsApplied() throws {
        let group = try makeGroup()
        try group.loseOffice(losingEntries: true)
        group.commits = false
        try group.becomeLeader()
        var answered = false
        group.replica.execute(insert(1)) { result in
            if case .success = result { answered = true }
        }
        try group.settle()
        #expect(!answered && group.replica.pendingRequests == 1)
        group.commits = true
        try group.settle()
        #expect(answered && group.replica.pendingRequests == 0)
    }

    @Test func tooManyWaitingRequestsAreRefused() throws {
        let group = try makeGroup()
        group.commits = false
        var refused = 0
        for id in Int32(0)..<21_000 {
            group.replica.execute(insert(id)) { result in
                if case .failure(.unavailable) = result { refused += 1 }
            }
        }
        #expect(refused == 1_000)
        group.commits = true
        try group.settle()
        #expect(group.replica.pendingRequests == 0)
    }

    @Test func A41_whereSpaceIsShortDeletesAreTakenAndOtherWritesAreToldWhy() throws {
        let group = try makeGroup()
        group.replica.execute(insert(1)) { _ in }
        try group.settle()
        func outcome(_ request: GroupRequest) throws -> String {
            var outcome = "none"
            group.replica.execute(request) { result in
                switch result {
                case .success: outcome = "done"
                case .failure(.error(let error)): outcome = "\(error.code.rawValue) \(error.message)"
                case .failure(.notLeader): outcome = "elsewhere"
                case .failure(let failure): outcome = "\(failure)"
                }
            }
            try group.settle()
            return outcome
        }
        let delete = GroupRequest(
            .delete, collection: descriptor.id, epoch: 1, documents: [["q": ["_id": 1], "limit": 1]])
        group.room = .deletesOnly("/data is nearly full")
        #expect(try outcome(insert(2)) == "14031 /data is nearly full")
        #expect(try outcome(delete) == "done")
        group.room = .moving
        #expect(try outcome(insert(2)) == "elsewhere")
        group.room = .none("/data is full")
        #expect(try outcome(delete) == "14031 /data is full")
        #expect(try outcome(count) == "done")
        group.room = .ample
        #expect(try outcome(insert(2)) == "done")
    }

    @Test func A49_aRefusedProposalWithNothingElseUnderWayLeavesTheGroupWorking() throws {
        let group = try makeGroup()
        var failures = 0
        group.refusesProposals = true
        group.replica.execute(insert(1)) { result in
            if case .failure(.unavailable) = result { failures += 1 }
        }
        try group.settle()
        #expect(failures == 1)
        group.refusesProposals = false
        var answered = false
        group.replica.execute(insert(2)) { result in
            if case .success = result { answered = true }
        }
        try group.settle()
        #expect(answered && group.replica.pendingRequests == 0)
    }

    @Test func B16_aFlushThatFoundNoRoomIsTriedAgainThoughNoWriteComes() throws {
        let background = ManualBackgroundExecutor()
        let disk = disk
        let replica = try DataGroup(
            group: GroupID(1), node: NodeID(rawValue: 1), directory: "/full", fileSystem: disk, clock: clock,
            openEngine: { directory in
                var options = EngineOptions()
                options.wal = .disabled
                return try Engine.open(
                    directory: directory, fileSystem: disk, options: options, background: background)
            })
        try replica.apply([Entry(term: Term(rawValue: 1), index: LogIndex(rawValue: 1), kind: .empty, payload: [])])
        disk.inject(DiskFault(.error(.outOfSpace), on: .write, pathContains: "/full"))
        replica.advanceDurability()
        background.runAll()
        #expect(replica.durableIndex.rawValue == 0)
        disk.removeFaults()
        replica.tick()
        background.runAll()
        #expect(replica.durableIndex.rawValue == 1)
    }

    @Test func aSnapshotReplacesTheTabletAndSurvivesReopening() throws {
        let group = try makeGroup()
        for id in Int32(0)..<50 { group.replica.execute(insert(id)) { _ in } }
        try group.settle()
        let index = try group.replica.checkpoint(into: "/snapshot")
        #expect(index == group.replica.appliedIndex)

        let other = try TestGroup(
            GroupID(1), node: NodeID(rawValue: 2), clock: clock, disk: SimulatedFileSystem(seed: 2))
        #expect(other.replica.appliedIndex.rawValue == 0)
        let third = try DataGroup(
            group: GroupID(1), node: NodeID(rawValue: 3), directory: "/third", fileSystem: disk, clock: clock,
            openEngine: openEngine)
        try third.install(from: "/snapshot")
        #expect(third.appliedIndex == index)
        #expect(third.database.descriptor(of: descriptor.id) == descriptor)
        try third.close()
        let again = try DataGroup(
            group: GroupID(1), node: NodeID(rawValue: 3), directory: "/third", fileSystem: disk, clock: clock,
            openEngine: openEngine)
        #expect(again.appliedIndex == index)
        #expect(again.database.descriptor(of: descriptor.id) == descriptor)
    }

    @Test func A43_anInstallationCutShortLeavesOneWholeTablet() throws {
        let group = try makeGroup()
        for id in Int32(0)..<50 { group.replica.execute(insert(id)) { _ in } }
        try group.settle()
        let index = try group.replica.checkpoint(into: "/snapshot")
        var outcomes: Set<UInt64> = []
        for operations in 0..<90 {
            let world = disk.copy(seed: UInt64(operations))
            let open: (String) throws -> Engine = { directory in
                try Engine.open(
                    directory: directory, fileSystem: world, options: EngineOptions(),
                    background: ManualBackgroundExecutor())
            }
            let replica = try DataGroup(
                group: GroupID(1), node: NodeID(rawValue: 3), directory: "/third", fileSystem: world, clock: clock,
                openEngine: open)
            world.cutPower(afterOperations: operations)
            try? replica.install(from: "/snapshot")
            world.restart()
            let reopened = try DataGroup(
                group: GroupID(1), node: NodeID(rawValue: 3), directory: "/third", fileSystem: world, clock: clock,
                openEngine: open)
            let applied = reopened.appliedIndex.rawValue
            #expect(applied == 0 || applied == index.rawValue, "cut after \(operations) operations")
            outcomes.insert(applied)
            try reopened.close()
        }
        #expect(outcomes.count == 2, "the cuts reach both sides of the switch")
    }

    private func openEngine(_ directory: String) throws -> Engine {
        try Engine.open(
            directory: directory, fileSystem: disk, options: EngineOptions(), background: ManualBackgroundExecutor())
    }
}
