import CairnBSON
import CairnTestSupport

/// Clients that append to lists in transactions, at each level, and move money between accounts.
final class TransactionClients {
    /// Lists under snapshot isolation, which are also written outside transactions; serializable ones; balances.
    static let collections = ["snapshots", "serial", "accounts"]
    private static let keys: UInt64 = 6

    private unowned let workload: Workload
    private var random: SeededGenerator
    private var sessions: [SimulatedSession] = []
    private var histories = [AppendHistory(), AppendHistory()]
    private(set) var busyCount = 0
    private(set) var commits = 0

    init(workload: Workload, seed: UInt64) {
        self.workload = workload
        random = SeededGenerator(seed: seed ^ 0x74_786E)
        sessions = (0..<6).map { _ in SimulatedSession(workload: workload, random: random.split()) }
    }

    func begin() { sessions.forEach(pauseAndGoOn) }

    private func pauseAndGoOn(_ session: SimulatedSession) {
        workload.simulation.schedule(after: 1_000_000 + random.next() % 40_000_000) { [unowned self] in
            guard workload.isWorking else { return }
            busyCount += 1
            let done = { [unowned self] in
                busyCount -= 1
                pauseAndGoOn(session)
            }
            switch random.next() % 12 {
            case 0..<4: appendAndRead(in: 0, session, done)
            case 4..<7: appendAndRead(in: 1, session, done)
            case 7: appendAlone(session, done)
            case 8: readAlone(session, done)
            case 9, 10: transfer(session, done)
            default: audit(session, done)
            }
        }
    }

    private func anyKey() -> Int { Int(random.next() % Self.keys) }

    private static func update(_ collection: Int, _ key: Int, _ change: Document) -> Document {
        let statement: Document = ["q": ["_id": .int64(Int64(key))], "u": .document(change), "upsert": true]
        return ["update": .text(collections[collection]), "updates": [.document(statement)]]
    }

    private static func append(_ value: Int, to key: Int, in collection: Int) -> Document {
        update(collection, key, ["$push": ["values": .int64(Int64(value))]])
    }

    /// - Parameter key: nil for all.
    private static func find(_ collection: Int, _ key: Int? = nil) -> Document {
        ["find": .text(collections[collection]), "filter": key.map { ["_id": .int64(Int64($0))] } ?? [:]]
    }

    private static func documents(in reply: Document) -> [Document] {
        reply["cursor"]?.asDocument?["firstBatch"]?.asArray?.compactMap(\.asDocument) ?? []
    }

    private static func lists(in reply: Document) -> [Int: [Int]] {
        Dictionary(
            uniqueKeysWithValues: documents(in: reply).map {
                (Int($0["_id"]!.int64Exactly!), $0["values"]!.asArray!.map { Int($0.int64Exactly!) })
            })
    }

    // MARK: Lists

    private func appendAndRead(in collection: Int, _ session: SimulatedSession, _ done: @escaping () -> Void) {
        let place = histories[collection].transactions.count
        histories[collection].transactions.append(AppendHistory.Transaction(began: workload.simulation.now))
        let note = { [unowned self] in histories[collection].transactions[place].steps.append($0) }
        let statements = (0...random.next() % 4).map { _ -> SimulatedSession.Statement in
            let key = anyKey()
            guard random.oneIn(2) else {
                let value = workload.newValue()
                return (Self.append(value, to: key, in: collection), { _ in note(.append(value, to: key)) })
            }
            let isScan = random.oneIn(5)
            let read = { (reply: Document) in
                let lists = Self.lists(in: reply)
                for key in isScan ? Array(0..<Int(Self.keys)) : [key] { note(.read(lists[key] ?? [], of: key)) }
            }
            return (Self.find(collection, isScan ? nil : key), read)
        }
        session.run(statements, isSerializable: collection == 1) { [unowned self] outcome in
            end(place, in: collection, as: outcome)
            done()
        }
    }

    private func end(_ place: Int, in collection: Int, as outcome: AppendHistory.Outcome) {
        histories[collection].transactions[place].outcome = outcome
        histories[collection].transactions[place].ended = workload.simulation.now
        if outcome == .committed { commits += 1 }
    }

    private func appendAlone(_ session: SimulatedSession, _ done: @escaping () -> Void) {
        let (place, key, value) = (histories[0].transactions.count, anyKey(), workload.newValue())
        histories[0].transactions.append(AppendHistory.Transaction([.append(value, to: key)]))
        session.ask(Self.append(value, to: key, in: 0)) { [unowned self] reply in
            end(place, in: 0, as: reply == nil ? .unknown : .committed)
            done()
        }
    }

    /// A read outside transactions is linearizable: it sees each commit that was acknowledged before it.
    private func readAlone(_ session: SimulatedSession, _ done: @escaping () -> Void) {
        let (key, began) = (anyKey(), workload.simulation.now)
        session.ask(Self.find(0, key)) { [unowned self] reply in
            if let values = reply.map({ Self.lists(in: $0)[key] ?? [] }) {
                histories[0].transactions.append(
                    AppendHistory.Transaction([.read(values, of: key)], .committed, began: began))
            }
            done()
        }
    }

    // MARK: Accounts

    private func transfer(_ session: SimulatedSession, _ done: @escaping () -> Void) {
        let amount = Int64(1 + random.next() % 100)
        let statements = [amount, -amount].map { change -> SimulatedSession.Statement in
            (Self.update(2, anyKey(), ["$inc": ["balance": .int64(change)]]), { _ in })
        }
        session.run(statements, isSerializable: false) { _ in done() }
    }

    private func audit(_ session: SimulatedSession, _ done: @escaping () -> Void) {
        let isPlain = random.oneIn(2)
        // A `$group` goes by cached columns, which the late writes of a commit have to take out.
        let grouping: Document = [
            "aggregate": .text(Self.collections[2]), "cursor": [:],
            "pipeline": [["$group": ["_id": "$_id", "balance": ["$sum": "$balance"]]]],
        ]
        let command = commits.isMultiple(of: 2) ? Self.find(2) : grouping
        session.ask(isPlain ? command : command.appending("readConcern", ["level": "snapshot"])) {
            [unowned self] reply in
            reply.map(checkSum)
            done()
        }
    }

    private func checkSum(_ reply: Document) {
        let accounts = Self.documents(in: reply)
        guard accounts.reduce(0, { $0 + ($1["balance"]?.int64Exactly ?? 0) }) != 0 else { return }
        workload.simulation.fail("the accounts do not add up: \(accounts)")
    }

    // MARK: The end

    /// - Parameter ask: gives the reply to a command, or nil once the simulation has failed.
    func check(asking ask: (Document) -> Document?) {
        ask(Self.find(2)).map(checkSum)
        for (collection, history) in histories.enumerated() {
            guard let reply = ask(Self.find(collection)) else { return }
            let lists = Self.lists(in: reply)
            history.anomaly(given: lists, isSerializable: collection == 1).map(workload.simulation.fail)
            guard let count = ask(["count": .text(Self.collections[collection])])?["n"] else { return }
            if count.int64Exactly != Int64(lists.count) { workload.simulation.fail("\(count) of \(lists.count) lists") }
        }
    }
}
