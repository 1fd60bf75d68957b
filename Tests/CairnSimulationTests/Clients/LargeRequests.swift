import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnRaft
import CairnRouter
import CairnTestSupport

/// A client beside the others whose requests are as large as they may be, for a cluster in which everything is small:
/// many statements that increment all tallies, and many documents for the ledger. They are cut into shares, and faults
/// strike between these.
final class LargeRequests {
    static let collection = "tallies"
    /// Statements of a request, each about a tally of its own.
    static let statements = 150
    private static let patienceNanoseconds: UInt64 = 1_800_000_000

    private unowned let workload: Workload
    private var random: SeededGenerator
    private let session: (high: UInt64, low: UInt64)
    private var transaction: Int64 = 0
    /// How often all tallies were to be incremented, and how often that was acknowledged.
    private(set) var sent = 0
    private(set) var acknowledged = 0
    /// Counts what is asked, so that late answers are known.
    private var attempt = 0
    private(set) var isBusy = false
    /// How often the request at hand was sent.
    private var attempts = 0

    init(workload: Workload, seed: UInt64) {
        self.workload = workload
        random = SeededGenerator(seed: seed ^ 0x6C61_7267_6500)
        session = (random.next(), random.next())
    }

    func pauseAndGoOn() {
        workload.simulation.schedule(after: 1_000_000 + random.next() % 100_000_000) { [unowned self] in
            guard workload.isWorking, !isBusy else { return }
            isBusy = true
            transaction += 1
            attempts = 0
            if random.oneIn(3) { insert() } else { increment() }
        }
    }

    private func increment() {
        sent += 1
        let isOrdered = random.oneIn(2)
        let updates = (0..<Self.statements).map { id -> Document in
            ["q": ["_id": .int64(Int64(id))], "u": ["$inc": ["n": .int64(1)]], "upsert": true]
        }
        send("update", Self.collection, isOrdered, ("updates", updates)) { [unowned self] in acknowledged += 1 }
    }

    private func insert() {
        let entries = (0..<Self.statements).map { _ in workload.newValue() }
        for entry in entries { workload.ledgerEntries[entry] = .some(nil) }
        let documents = entries.map { ["_id": .int64(Int64($0)), "padding": "x"] as Document }
        send("insert", Workload.ledger, true, ("documents", documents)) { [unowned self] in
            for entry in entries { workload.ledgerEntries[entry] = true }
        }
    }

    private func send(
        _ name: String, _ collection: String, _ isOrdered: Bool, _ sequence: (String, [Document]),
        acknowledge: @escaping () -> Void
    ) {
        var command = ClientCommand(
            name: name, database: Workload.database,
            body: [name: .string(BSONString(collection)), "ordered": .bool(isOrdered)], sequences: [sequence])
        command.session = SessionStamp(
            sessionHigh: session.high, sessionLow: session.low, transactionNumber: transaction)
        attempt += 1
        attempts += 1
        let current = attempt
        let answered = { [weak self] (reply: Document?) in
            guard let self, attempt == current, isBusy else { return }
            let isDone =
                reply?["ok"] == 1.0 && reply?["writeErrors"] == nil
                && reply?["n"]?.int64Exactly == Int64(Self.statements)
            if isDone {
                workload.simulation.trace("a large \(name) is done, sent \(attempts) times")
                acknowledge()
            }
            if isDone || !workload.isWorking {
                isBusy = false
                return pauseAndGoOn()
            }
            // The same number again does what is left, each statement once, wherever it is asked.
            attempt += 1
            workload.simulation.schedule(after: 1_000_000 + random.next() % 50_000_000) { [unowned self] in
                send(name, collection, isOrdered, sequence, acknowledge: acknowledge)
            }
        }
        let node = NodeID(1 + random.next() % UInt64(workload.simulation.plan.nodes))
        workload.run(command, on: node, completion: answered)
        workload.simulation.schedule(after: Self.patienceNanoseconds) { answered(nil) }
    }
}
