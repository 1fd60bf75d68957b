import CairnBSON
import CairnClient
import Histogram

/// The workloads of `cairn bench` that are transactions. All callers share one client, and live on its event loop.
actor BenchTransactions {
    enum Load {
        /// pgbench's default transaction, on a branch and ten tellers for each 100,000 accounts.
        case tpcb
        /// One statement that replaces three documents of 1 KiB.
        case threeWrites
        /// Four updates in so many groups. Only the commit is timed.
        case commit(groups: Int)
    }

    private static let accountsOfBranch = 100_000
    private static let stones = 100_000
    /// Databases whose groups are likely to be all that there are.
    private static let databases = (0..<12).map { "bench_transactions_\($0)" }

    nonisolated let client: CairnClient
    nonisolated var unownedExecutor: UnownedSerialExecutor { unsafe client.executor.asUnownedSerialExecutor() }
    private let accounts: Int
    private var branches: Int { max(accounts / Self.accountsOfBranch, 1) }
    private var random = SplitMix64(state: 1)
    private let text: Document
    private let first = databases[0]
    /// In another group than the first.
    private var second = ""
    private var result = BenchResult()

    init(client: CairnClient, accounts: Int) {
        self.client = client
        self.accounts = accounts
        var text = BenchText(seed: 1)
        self.text = text.document(id: nil)
    }

    func measure(_ load: Load, callers: Int, duration: Duration) async throws -> BenchResult {
        try await prepare(load)
        result = BenchResult()
        let start = ContinuousClock.now
        await withDiscardingTaskGroup { group in
            for _ in 0..<callers { group.addTask { await self.call(load, until: start + duration) } }
        }
        result.seconds = (ContinuousClock.now - start).seconds
        return result
    }

    func dropAll() async throws { for name in Self.databases { try await client.database(name).drop() } }

    // MARK: - Data

    private func prepare(_ load: Load) async throws {
        switch load {
        case .tpcb:
            try await fill("accounts", accounts, ["balance": 0, "filler": .text(String(repeating: " ", count: 84))])
            try await fill("tellers", 10 * branches, ["balance": 0])
            try await fill("branches", branches, ["balance": 0])
            try await fill("history", 1, [:])
        case .threeWrites: try await fill("stones", Self.stones, text)
        case .commit(let groups):
            try await fill("stones", Self.stones, text)
            guard groups > 1 else { return }
            for name in Self.databases.dropFirst() where second.isEmpty {
                if try await groupCount(of: [first, name]) == 2 { second = name }
            }
            guard !second.isEmpty else { throw BenchCommand.Malformed(description: "the cluster has one group") }
            try await fill("stones", Self.stones, text, in: second)
        }
    }

    private func groupCount(of databases: [String]) async throws -> Int {
        try await client.withTransaction { session in
            var reply = Document()
            for name in databases {
                reply = try await session.database(name).run(["insert": "probes", "documents": [[:]]])
            }
            // The meta group is among them while collections are being made.
            return reply["recoveryToken"]?.asDocument?["groups"]?.asArray?.count { $0.asInt64Exactly != 0 } ?? 0
        }
    }

    /// Leaves alone what an earlier run has filled.
    private func fill(_ name: String, _ count: Int, _ fields: Document, in other: String? = nil) async throws {
        let database = client.database(other ?? first)
        let collection = database.collection(name)
        guard try await collection.findOne(["_id": .int64(Int64(count - 1))]) == nil else { return }
        try await collection.drop()
        _ = try await database.run(["create": .text(name), "placement": "single"])
        for start in stride(from: 0, to: count, by: 5_000) {
            let documents = (start..<min(start + 5_000, count)).map { id in
                var builder = DocumentBuilder()
                builder.append("_id", .int64(Int64(id)))
                for field in fields { builder.append(field.name, field.value) }
                return builder.finish()
            }
            try await collection.insertMany(documents, ordered: false)
        }
    }

    // MARK: - Calls

    private func call(_ load: Load, until end: ContinuousClock.Instant) async {
        while ContinuousClock.now < end {
            var began = ContinuousClock.now
            do {
                switch load {
                case .tpcb: try await transfer()
                case .threeWrites: try await replaceThree()
                case .commit(let groups): began = try await updateFour(in: groups == 1 ? first : second)
                }
                result.documents += 1
            } catch {
                result.errors += 1
                result.lastError = "\(error)"
            }
            result.operations += 1
            result.histogram.record(UInt64((ContinuousClock.now - began).nanoseconds / 1_000))
        }
    }

    private func any(of count: Int) -> Value { .int64(Int64(random.next() % UInt64(count))) }

    private func transfer() async throws {
        let (account, teller, branch) = (any(of: accounts), any(of: 10 * branches), any(of: branches))
        let delta = Value.int64(Int64(random.next() % 10_001) - 5_000)
        let change: Document = ["$inc": ["balance": delta]]
        try await client.withTransaction { session in
            let bank = session.database(first)
            try await bank.collection("accounts").updateOne(["_id": account], change)
            _ = try await bank.collection("accounts").findOne(["_id": account])
            try await bank.collection("tellers").updateOne(["_id": teller], change)
            try await bank.collection("branches").updateOne(["_id": branch], change)
            try await bank.collection("history")
                .insertOne(["teller": teller, "branch": branch, "account": account, "delta": delta])
        }
    }

    private func replaceThree() async throws {
        let updates = (0..<3).map { _ -> Value in
            ["q": ["_id": any(of: Self.stones)], "u": .document(text.appending("n", any(of: .max)))]
        }
        try await client.withTransaction { session in
            _ = try await session.database(first).run(["update": "stones", "updates": .array(BSONArray(updates))])
        }
    }

    /// - Returns: when the commit began.
    private func updateFour(in other: String) async throws -> ContinuousClock.Instant {
        try await client.withTransaction { session in
            for name in [first, first, other, other] {
                try await session.database(name).collection("stones")
                    .updateOne(["_id": any(of: Self.stones)], ["$inc": ["n": 1]])
            }
            return .now
        }
    }
}
