import CairnBSON
import CairnDatabase
import CairnProtocol
import CairnReplica
import CairnRouter
import CairnTestSupport
import Testing

/// A unique value that is taken and given up again and again, in transactions and outside of them.
@MainActor @Suite struct UniqueValueTests {
    private let cluster: TestCluster

    init() async throws {
        cluster = try TestCluster(groups: 3)
        for group in cluster.groups.values { group.replica.clusterLevel = .safeguards }
        try await cluster.ok(["create": "locks", "placement": "single"])
        try await cluster.ok(["createIndexes": "locks", "indexes": [["key": ["k": 1], "name": "k", "unique": true]]])
        try await cluster.ok(["create": "others", "placement": "spread"])
        _ = try await cluster.insert("others", (0..<12).map { ["_id": Value($0), "n": 0] })
    }

    /// Takes the value for a new document, or deletes the one that has it.
    private func command(taking id: Int, from holder: Int?) -> Document {
        guard let holder else { return ["insert": "locks", "documents": [["_id": Value(id), "k": "lock"]]] }
        return ["delete": "locks", "deletes": [["q": ["_id": Value(holder)], "limit": 1]]]
    }

    @Test(arguments: 1...6 as ClosedRange<UInt64>) func F10_itHasOneHolderAndConflictsAreTrue(seed: UInt64) async throws
    {
        var random = SeededGenerator(seed: seed)
        var (holder, id): (Int?, Int) = (nil, 0)
        func turnOver(_ holder: inout Int?, in session: SessionStamp? = nil) async throws {
            id += 1
            var command = command(taking: id, from: holder)
            if session != nil { command.append("autocommit", false) }
            #expect(try await cluster.ok(command, session: session)["n"] == 1)
            holder = holder == nil ? id : nil
        }
        for number in 1...Int64(60) {
            let session = SessionStamp(sessionHigh: 1, sessionLow: 2, transactionNumber: number)
            // With all groups in it, its writes are applied late.
            let others: Document =
                random.oneIn(2)
                ? ["update": "others", "updates": [["q": [:], "u": ["$inc": ["n": 1]], "multi": true]]]
                : ["find": "locks"]
            let first = others.appending("startTransaction", true).appending("autocommit", false)
            try await cluster.ok(first, session: session)
            var seen = holder
            if random.oneIn(4) {
                try await cluster.ok(["find": "locks", "autocommit": false], session: session)
                for _ in 0...random.next() % 2 { try await turnOver(&holder) }
                let late = command(taking: -1, from: seen).appending("autocommit", false)
                #expect(try await cluster.run(late, session: session)["code"] == 112)
            } else {
                for _ in 0...random.next() % 3 { try await turnOver(&seen, in: session) }
                let commits = !random.oneIn(4)
                var end: Document = commits ? ["commitTransaction": 1] : ["abortTransaction": 1]
                end.append("autocommit", false)
                #expect(try await cluster.run(end, database: "admin", session: session)["ok"] == 1.0)
                if commits { holder = seen }
            }
            if holder != nil { #expect(try await cluster.run(command(taking: -1, from: nil))["n"] == 0) }
            if random.oneIn(2) { try await turnOver(&holder) }
            #expect(try await cluster.all("locks").map { $0["_id"] } == holder.map { [Value($0)] } ?? [])
        }
    }
}
