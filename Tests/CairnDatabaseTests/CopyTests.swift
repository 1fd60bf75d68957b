import CairnBSON
import CairnBase
import CairnProtocol
import CairnStorage
import Testing

@testable import CairnDatabase

/// What a group gives for a copy of a collection, and what one takes over.
@Suite struct CopyTests {
    private func changes(_ group: TestGroup, _ share: CopyShare, since: Version? = nil) throws -> [Document] {
        var documents: [Document] = []
        var resume: Value?
        while true {
            var body: Document = ["share": .text(share.rawValue)]
            if let since { body.set("since", .int64(Int64(since.rawValue))) }
            if let resume { body.set("resume", resume) }
            let reply = try group.run(group.request(.changes, body))
            documents += reply.documents
            if reply.body["done"] == true { return documents }
            let next: Value = try #require(reply.body["resume"])
            resume = next
        }
    }

    @Test func pagesHaveEverythingOnceAndThenWhatChanged() throws {
        let group = try TestGroup()
        try group.start()
        for start in stride(from: 0, to: 2_500, by: 500) {
            try group.run(group.request(.insert, [:], (start..<start + 500).map { ["_id": Value($0), "a": 1] }))
        }
        let all = try changes(group, .documents)
        #expect(Set(all.map { $0["_id"]! }) == Set((0..<2_500).map { Value($0) }) && all.count == 2_500)
        let version = group.database.appliedVersion
        #expect(try changes(group, .documents, since: version).isEmpty)
        try group.update(["_id": 7], ["$set": ["a": 2]])
        try group.delete(["_id": 8])
        try group.insert(["_id": "new"])
        #expect(Set(try changes(group, .documents, since: version)) == [["_id": 7, "a": 2], ["_id": "new"]])
        #expect(try changes(group, .keys, since: version).count == 3)
    }

    @Test(arguments: [false, true])
    func aDeletionFromTheCopyThatComesAgainLateLeavesWhatWasInsertedSince(foundSomething: Bool) throws {
        let group = try TestGroup()
        try group.start()
        try group.insert(["_id": 1])
        let request = group.request(.adopt, ["share": "keys"], try changes(group, .keys), session: .test(1, 1))
        if !foundSomething { try group.delete([:]) }
        try group.run(request)
        #expect(try group.insert(["_id": 1])["n"] == 1)
        try group.run(request)
        #expect(try group.ids([:]) == [1])
    }

    @Test func deletionsFromTheCopyGoInSharesAndALateRestLeavesWhatWasInsertedSince() throws {
        var options = GroupDatabaseOptions()
        options.changeCostAtOnce = 40
        let group = try TestGroup(options: options)
        try group.start([.on(1, ["a": 1])])
        try group.run(group.request(.insert, [:], (0..<100).map { ["_id": Value($0), "a": Value($0)] }))
        let request = group.request(.adopt, ["share": "keys"], try changes(group, .keys), session: .test(1, 1))
        guard case .unfinished(let progress) = group.database.evaluate(request, group.context).outcome else {
            throw DatabaseError(.malformed, "it was not cut")
        }
        try group.insert(["_id": "other"])
        #expect((80..<100).contains(try group.find([:]).count))

        try group.run(request)
        #expect(try group.ids([:]) == ["other"])
        try group.insert(["_id": 99, "a": 99])
        let late = group.database.evaluate(request, group.context, prepared: progress)
        #expect(!late.wrote)
        try group.validate()
    }

    @Test func aCopyGetsItsOriginalsNameInOneLogEntryHoweverWorkIsCut() throws {
        var options = GroupDatabaseOptions()
        options.changeCostAtOnce = 1
        options.proposalBytesMax = 1
        let group = try TestGroup(options: options)
        try group.lead()
        group.descriptor.id = .catalog
        try group.run(GroupRequest(.installDescriptor, collection: .catalog, body: group.descriptor.document))
        let statements: [Document] = [1, 2].map { ["q": ["_id": $0], "u": ["ns": $0], "upsert": true] }
        let request = GroupRequest(.update, collection: .catalog, epoch: 1, session: .test(1, 1), documents: statements)
        let outcome = group.database.evaluate(request, group.context, mode: .cacheOnly).outcome
        guard case .answer(.reply(let reply)) = outcome else { throw DatabaseError(.malformed, "it was cut") }
        let before = group.log.count
        group.propose()
        #expect(reply.body["n"] == 2 && group.log.count == before + 1)
    }

    @Test func whatHasChangedGoesFromTheCopyWithItsIndexEntries() throws {
        let group = try TestGroup()
        try group.start([.on(1, ["a": 1], unique: true)])
        try group.insert(["_id": 1, "a": 1], ["_id": "x", "a": 2], ["_id": 3, "a": 3])
        let keys = try changes(group, .keys)
        let request = group.request(.adopt, ["share": "keys"], Array(keys.prefix(2)))
        try group.run(request)
        try group.run(request)
        #expect(try group.find([:]).count == 1)
        try group.validate()
        #expect(
            try group.error(group.request(.adopt, ["share": "documents"], [["k": .binary(Binary([1]))]])).code
                == .badValue)
        #expect(
            try group.error(group.request(.adopt, ["share": "sessions"], [["k": .binary(Binary([1]))]])).code
                == .badValue)
        #expect(try group.error(group.request(.changes, ["share": "nonsense"])).code == .badValue)
    }

    @Test func C11_aLeaderWhoseClockIsAheadStillAnswersForTheSessionsOfTheOriginal() throws {
        let original = try TestGroup()
        try original.start()
        try original.insert(["_id": 1, "n": 0])
        let write = original.request(.update, [:], [["q": ["_id": 1], "u": ["$inc": ["n": 1]]]], session: .test(1, 10))
        try original.run(write)

        let copy = try TestGroup()
        copy.descriptor.retriesUntil = Int64(copy.now) - 1
        try copy.start()
        try copy.run(copy.request(.adopt, ["share": "sessions"], try changes(original, .sessions)))
        try copy.insert(["_id": 1, "n": 1])
        try copy.run(GroupRequest(.expireSessions, collection: .system, body: ["before": 0, "forget": 0]))
        try copy.run(write)
        #expect(try copy.find([:]) == [["_id": 1, "n": 1]])
    }

    @Test func C11_aWriteWhoseResultsTheOriginalHasExpiredIsNotDoneAgainInTheCopy() throws {
        let original = try TestGroup()
        try original.start()
        try original.insert(["_id": 1, "n": 0])
        var write = original.request(.update, [:], [["q": ["_id": 1], "u": ["$inc": ["n": 1]]]], session: .test(1, 10))
        try original.run(write)
        let ahead: Document = ["before": .int64(Int64(original.now) + 3_600_000), "forget": 0]
        try original.run(GroupRequest(.expireSessions, collection: .system, body: ahead))

        let copy = try TestGroup()
        copy.descriptor.retriesUntil = Int64(copy.now) + 600_000
        try copy.start()
        try copy.run(copy.request(.adopt, ["share": "sessions"], try changes(original, .sessions)))
        try copy.insert(["_id": 1, "n": 1])
        #expect(try copy.error(write).code == .incompleteTransactionHistory)
        write.session = .test(1, 11)
        try copy.run(write)
        #expect(try copy.find([:]) == [["_id": 1, "n": 2]])
    }

    /// Around a rise of the level, either try may come through a router that sends all under the first part.
    @Test(arguments: [(0, 5), (5, 0)] as [(Int32, Int32)], [false, true])
    func C11_anInsertionIsFoundUnderThePartOfItsFirstTry(parts: (first: Int32, retry: Int32), isCopied: Bool) throws {
        var group = try TestGroup()
        func request(_ operation: GroupOperation, _ ids: [Int32], part: Int32) -> GroupRequest {
            group.request(
                operation, ["part": .int32(part)], operation == .insert ? ids.map { ["_id": .int32($0)] } : [],
                session: .test(1, 10), statements: ids)
        }
        try group.start()
        try group.run(request(.insert, [5_000, 9_998], part: parts.first))
        if isCopied {
            let records = try changes(group, .sessions)
            group = try TestGroup()
            group.descriptor.retriesUntil = Int64(group.now) + 600_000
            try group.start()
            try group.run(group.request(.adopt, ["share": "sessions"], records))
        } else {
            try group.run(group.request(.delete, [:], [["q": [:], "limit": 0]]))
        }

        let all: [Int32] = [5_000, 9_998, 9_999]
        let known = ExecutedReply(try group.run(request(.checkExecuted, all, part: parts.retry)).body)
        #expect(known.statements.map(\.id) == [5_000, 9_998])
        #expect(try group.run(request(.insert, all, part: parts.retry)).body == ["n": 3])
        #expect(try group.find([:]) == [["_id": 9_999]])
    }

    @Test func F01_statementsMayJumpBetweenFewPartsButNotLieInThousands() throws {
        let group = try TestGroup()
        func executed(of ids: [Int32]) throws -> [Int32] {
            let reply = try group.run(group.request(.checkExecuted, [:], [], session: .test(1, 10), statements: ids))
            return ExecutedReply(reply.body).statements.map(\.id)
        }
        try group.start()
        try group.run(group.request(.insert, ["part": 5], [["_id": 1]], session: .test(1, 10), statements: [5_007]))
        #expect(try executed(of: (0..<5_000).flatMap { [10_000 + $0, 5_000 + $0] }) == [5_007])
        let refusal = #expect(throws: (any Error).self) { try executed(of: (0..<5_000).map { $0 * 5_000 }) }
        #expect(String(describing: refusal).contains("too far apart"))
    }

    @Test func C11_aCopyAnswersForTheSessionsOfItsOriginal() throws {
        let original = try TestGroup()
        try original.start()
        try original.insert(["_id": 1, "n": 0])
        let write = original.request(
            .update, [:], [["q": ["_id": 1], "u": ["$inc": ["n": 1]]], ["q": ["_id": 2], "u": ["$inc": ["n": 1]]]],
            session: .test(1, 10))
        try original.run(write)
        let records = try changes(original, .sessions)
        #expect(records.count == 1)

        let copy = try TestGroup()
        copy.descriptor.retriesUntil = Int64(copy.now) + 600_000
        try copy.start()
        try copy.run(copy.request(.adopt, ["share": "sessions"], records))
        try copy.insert(["_id": 1, "n": 1], ["_id": 2, "n": 0])
        // The first statement was carried out, the second met no document.
        #expect(try copy.run(write).body == ["n": 2, "nModified": 2])
        #expect(try copy.find([:], ["sort": ["_id": 1]]) == [["_id": 1, "n": 1], ["_id": 2, "n": 1]])
        #expect(try copy.run(write).body == ["n": 2, "nModified": 2])
        var older = write
        older.session = .test(1, 9)
        #expect(try copy.error(older).code == .transactionTooOld)

        // Of a collection that took nobody's place the same session is another matter.
        var other = copy.descriptor
        other.id = CollectionID(101)
        other.retriesUntil = nil
        try copy.run(GroupRequest(.installDescriptor, collection: other.id, body: other.document))
        let prefix = AdoptedSessions.prefix(TestGroup.collection)
        func isKept() throws -> Bool {
            try !ReadView(engine: copy.engine, version: nil).isEmpty(prefix: prefix)
        }
        let expiry = GroupRequest(.expireSessions, collection: .system, body: ["before": 0, "forget": 0])
        try copy.run(expiry)
        #expect(try isKept())
        copy.advance(601_000)
        try copy.run(expiry)
        #expect(try !isKept())
    }
}
