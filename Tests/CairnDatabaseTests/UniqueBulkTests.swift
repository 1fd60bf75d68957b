import CairnBSON
import CairnProtocol
import CairnTestSupport
import Testing

@testable import CairnDatabase

/// Documents with many values in a unique index, by bounds that small ones pass.
@Suite struct UniqueBulkTests {
    /// A request that is evaluated step by step, with others in between. Work on other threads is a step, too.
    private final class Write {
        let group: TestGroup
        let request: GroupRequest
        var prepared: PreparedWrite?
        private var retry = RequestRetryState()
        private var away: DeferredRead?
        private(set) var answer: GroupAnswer?

        init(_ request: GroupRequest, in group: TestGroup) { (self.request, self.group) = (request, group) }

        var isChecked: Bool { prepared?.done[0]?.uniqueness != nil }
        var mark: TransactionMark? { request.transaction.map(retry.mark) }
        var reply: Document? { try? answer?.result.get().body }
        var error: Document? { reply?["writeErrors"]?.asArray?[0]?.asDocument }

        func step() {
            guard answer == nil else { return }
            if let outcome = away.take()?.run() {
                (prepared, answer) = (outcome.preparedWrite, group.database.conclude(outcome, group.context))
                return
            }
            let evaluation = group.database.evaluate(
                request, group.context, mode: .cacheOnly, prepared: prepared, retry: &retry)
            if exchange(&retry.startsOver, with: false) { prepared = nil }
            switch evaluation.outcome {
            case .answer(let given): answer = given
            case .deferred(let read): away = read
            case .unfinished(let progress): prepared = progress
            case .again, .blocked: break
            }
        }

        @discardableResult
        func run(until isThere: (Write) -> Bool = { _ in false }) throws -> Write {
            for _ in 0..<40 where answer == nil && !isThere(self) {
                step()
                group.propose()
                try group.applyAll()
            }
            return self
        }
    }

    private let group: TestGroup

    init() throws {
        var options = GroupDatabaseOptions()
        (options.entriesOfDocumentAtOnce, options.transactionLocksMax) = (8, 500)
        group = try TestGroup(options: options)
        try group.start([.on(1, ["v": 1], unique: true)])
        group.database.record(.safeguards)
    }

    private func values(_ range: Range<Int>) -> Value { .array(BSONArray(range.map { Value($0) })) }

    /// Gives a document these values and no others.
    private func write(_ id: Int, _ range: Range<Int>, in mark: TransactionMark? = nil) -> Write {
        // With the time it is a change, also for a transaction whose old snapshot has the same values.
        let document: Value = ["v": values(range), "at": .int64(Int64(group.now))]
        var request = group.request(.update, [:], [["q": ["_id": Value(id)], "u": document, "upsert": true]])
        request.transaction = mark
        return Write(request, in: group)
    }

    private func ending(_ mark: TransactionMark?, commits: Bool) -> Write {
        let body = CommitBody(participants: [1], wallMilliseconds: Int64(group.now)).document
        var request = group.request(commits ? .commit : .outcome, body)
        request.transaction = mark
        return Write(request, in: group)
    }

    /// One whose snapshot is taken.
    private func transaction() throws -> TransactionMark {
        try #require(try write(99, 900..<901, in: TransactionMark(.test(1, 1))).run().mark)
    }

    @Test func F04_anotherThreadChecksThemAndTheErrorNamesTheOneThatIsTaken() throws {
        let first = try write(1, 0..<100).run()
        #expect(first.isChecked && first.reply?["n"] == 1)
        let second = try write(2, -50..<1).run()
        #expect(second.error?["code"] == 11000 && second.error?["keyValue"] == ["v": 0])
        #expect(try write(1, 50..<150).run().error == nil, "its own are not in its way")
        #expect(try write(2, -50..<50).run().reply?["n"] == 1)
        try group.validate()
    }

    @Test(arguments: [99..<100, 99..<200], [false, true])
    func whatIsTakenAfterTheCheckCounts(taken: Range<Int>, isNewTerm: Bool) throws {
        let slow = try write(1, 0..<100).run(until: \.isChecked)
        if isNewTerm {
            group.database.endTerm()
            try group.lead(term: 2)
        }
        #expect(try write(2, taken).run().reply?["n"] == 1)
        #expect(try slow.run().error?["keyValue"] == ["v": 99])
    }

    @Test func aCheckThatWasCutShortBeginsAnewWhenItsSuspectsAreFree() throws {
        try write(2, 0..<50).run()
        try write(3, 99..<100).run()
        let slow = try write(1, 0..<100).run(until: \.isChecked)
        try group.delete(["_id": 2])
        #expect(try slow.run().error?["keyValue"] == ["v": 99])
    }

    @Test(arguments: [99..<100, 99..<200], [false, true])
    func aTransactionKeepsItsValuesUntilItsEnd(taken: Range<Int>, commits: Bool) throws {
        let early = try write(1, 0..<100).run(until: \.isChecked)
        let mark = try transaction()
        #expect(try write(2, taken, in: mark).run().reply?["n"] == 1)
        #expect(try write(3, 50..<100, in: mark).run().error?["code"] == 11000)
        for waiting in [early, write(4, 0..<100), write(5, 99..<100)] { #expect(try waiting.run().answer == nil) }
        try ending(mark, commits: commits).run()
        try early.run()
        #expect(try group.ids(["v": 99]) == [commits ? 2 : 1])
        try group.validate()
    }

    @Test(arguments: [99..<100, 99..<200], [false, true])
    func whatIsTakenAfterASnapshotIsAConflict(taken: Range<Int>, isApplied: Bool) throws {
        let (late, other) = (write(1, 0..<100, in: try transaction()), write(2, taken))
        if isApplied { try other.run() }
        for write in [other, late] { for _ in 0..<20 { write.step() } }
        guard case .failure(.error(let error))? = late.answer else { throw DatabaseError(.malformed, "no error") }
        #expect(error.code == .writeConflict)
    }

    @Test func aTransactionCommitsTheLastWriteOfEachEntry() throws {
        let mark = try transaction()
        for range in [0..<100, 1..<100, 50..<150, 0..<60, 0..<61, 10..<61] { try write(1, range, in: mark).run() }
        try ending(mark, commits: true).run()
        for value in [0, 10, 60, 61, 149] {
            #expect(try group.ids(["v": Value(value)]).count == ((10..<61).contains(value) ? 1 : 0))
        }
        try group.validate()
    }

    @Test func aValueCountsOnceAmongTheLocksOfATransaction() throws {
        let mark = try transaction()
        for start in [0, 200, 0, 200] { #expect(try write(1, start..<start + 200, in: mark).run().reply?["n"] == 1) }
        #expect(group.database.transactions?.statuses(in: group.database.catalog, group.context).map(\.locks) == [403])
        let refused = try write(2, 400..<600, in: mark).run()
        guard case .failure(.error(let error))? = refused.answer else { throw DatabaseError(.malformed, "no error") }
        #expect(error.code == .transactionTooLarge)
    }

    @Test(arguments: [99, 100]) func anIndexIsBuiltOnlyOverValuesThatDiffer(start: Int) throws {
        try group.insert(["_id": 1, "v": 1, "w": values(0..<100)], ["_id": 2, "v": 2, "w": values(start..<200)])
        try group.addIndex(.on(2, ["w": 1], unique: true))
        let first = try Write(group.request(.buildIndex, ["index": 2]), in: group).run()
        let body: Document = ["index": 2, "resume": try #require(first.reply?["resume"])]
        let second = try Write(group.request(.buildIndex, body), in: group).run()
        #expect(first.isChecked && second.isChecked && second.answer != nil)
        #expect(group.database.catalog.unfinishedIndexes.isEmpty == (start == 100))
    }

    /// Writes and transactions of few and many values overtake each other at every step.
    @Test(arguments: 1...20 as ClosedRange<UInt64>) func aValueHasOneDocumentAtMost(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var held: [Int: Range<Int>] = [:]
        var underWay: [Int: (write: Write, range: Range<Int>)] = [:]
        var successes = 0
        for round in 1...1_500 {
            let (id, start) = (Int(random.next() % 5), Int(random.next() % 120))
            let drawn = start..<start + [1, 12, 20][Int(random.next() % 3)]
            let mark = random.oneIn(3) ? TransactionMark(.test(UInt64(id + 1), Int64(round))) : nil
            let (write, range) = underWay[id] ?? (write(id, drawn, in: mark), drawn)
            write.step()
            underWay[id] = write.answer == nil ? (write, range) : nil
            let isFree = !held.contains { $0.key != id && $0.value.overlaps(range) }
            let isWritten = write.reply?["n"] == 1
            if write.answer != nil, write.request.operation == .update, let mark = write.mark {
                underWay[id] = (ending(mark, commits: isWritten), range)
            } else if isWritten || write.request.operation == .commit && write.reply != nil {
                #expect(isFree, "round \(round)")
                held[id] = range
                successes += 1
            } else if write.error != nil {
                #expect(!isFree, "round \(round)")
            }
            group.advance(1)
            if random.oneIn(3) { group.propose() }
            if random.oneIn(5) { try group.applyAll() }
            group.database.checkInvariants()
        }
        #expect(successes > 20)
        group.propose()
        try group.applyAll()
        for (id, range) in held { #expect(try group.ids(["v": Value(range.lowerBound)]) == [Value(id)]) }
        try group.validate()
    }
}
