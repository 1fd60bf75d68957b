import CairnBSON
import CairnBase
import CairnProtocol
import CairnRaft
import CairnRouter
import CairnTestSupport

/// Long writes to two names whose collections are renamed away and changed meanwhile, as logs are. Those of one name
/// are also dropped, and replaced by `$out`.
///
/// Each write leaves its number in the documents that it makes or changes. In the end all collections together have to
/// hold what each write was told: exactly where nothing is dropped, and no more than that elsewhere.
final class Rotations {
    typealias Counts = (renames: Int, writes: Int)

    private struct Write {
        let name: String
        /// How many it has reached, by an answer without errors.
        var told: Int?
    }

    private static let (kept, lossy) = ("rotated", "scratch")
    private static let statements = 40
    private static let patienceNanoseconds: UInt64 = 1_800_000_000

    private unowned let workload: Workload
    private var random: SeededGenerator
    private var writes: [Int: Write] = [:]
    /// The last acknowledged write of each name that has made documents.
    private var loads: [String: Int] = [:]
    private var renames = 0

    init(workload: Workload, seed: UInt64) {
        self.workload = workload
        random = SeededGenerator(seed: seed ^ 0x726F_7461_7465)
    }

    /// How much was acknowledged.
    var counts: Counts { (renames, writes.values.count { $0.told != nil }) }

    func begin() {
        for name in [Self.kept, Self.lossy] {
            write(to: name, SessionStamp(sessionHigh: random.next(), sessionLow: random.next(), transactionNumber: 1))
            change(name)
        }
    }

    // MARK: - Clients

    private func change(_ name: String) {
        let (text, full) = (Value.text(name), Value.text("\(Workload.database).\(name)"))
        let rename: Document = [
            "renameCollection": full, "to": .text("\(Workload.database).\(name).\(workload.newValue())"),
        ]
        var choices: [(database: String, body: Document)] = [
            ("admin", rename), ("admin", rename), ("admin", rename),
            ("admin", ["shardCollection": full, "key": ["_id": "hashed"]]),
            (Workload.database, ["create": text, "placement": "spread"]),
            (Workload.database, ["collMod": text, "validationLevel": random.oneIn(2) ? "strict" : "moderate"]),
        ]
        if name == Self.lossy {
            choices.append((Workload.database, ["drop": text]))
            choices.append((Workload.database, ["aggregate": "nothing", "pipeline": [["$out": text]], "cursor": [:]]))
        }
        let (database, body) = choices[Int(random.next() % UInt64(choices.count))]
        send(ClientCommand(name: body.first!.name.string, database: database, body: body)) { [unowned self] reply in
            if body == rename, reply?["ok"] == 1.0 { renames += 1 }
            change(name)
        }
    }

    private func write(to name: String, _ stamp: SessionStamp) {
        let number = workload.newValue()
        let mark: Value = ["$push": ["marks": .int64(Int64(number))]]
        let kind = loads[name] == nil ? random.next() % 2 : random.next() % 4
        let load = kind < 2 ? number : loads[name]!
        let ids = (0..<Self.statements).map { Value.int64(Int64(load * Self.statements + $0)) }
        let statements: [Document] =
            switch kind {
            case 0: ids.map { ["_id": $0, "marks": [.int64(Int64(number))]] }
            case 1, 2: ids.map { ["q": ["_id": $0], "u": mark, "upsert": .bool(kind == 1)] }
            default: [["q": ["marks": .int64(Int64(load))], "u": mark, "multi": true]]
            }
        writes[number] = Write(name: name)
        let verb = kind == 0 ? "insert" : "update"
        var command = ClientCommand(
            name: verb, database: Workload.database, body: [verb: .text(name), "ordered": .bool(random.oneIn(3))],
            sequences: [(kind == 0 ? "documents" : "updates", statements)])
        // A write without a number is sent once, and its router's own repetitions have to be right.
        if kind < 3, !random.oneIn(3) { command.session = stamp }
        func attempt() {
            send(command) { [unowned self] reply in
                let isDone = reply?["ok"] == 1.0 && reply?["writeErrors"] == nil
                // Some answers are lost on their way to the client.
                if command.session != nil, !isDone || random.oneIn(3) { return attempt() }
                if isDone, let count = reply?["n"]?.int64Exactly.map({ Int($0) }) {
                    writes[number]?.told = count
                    if kind < 2 { loads[name] = number }
                    if kind < 2, count != Self.statements {
                        workload.simulation.fail("rotations: write \(number) has made \(count) documents")
                    }
                }
                let next = SessionStamp(
                    sessionHigh: stamp.sessionHigh, sessionLow: stamp.sessionLow,
                    transactionNumber: stamp.transactionNumber + 1)
                write(to: name, next)
            }
        }
        attempt()
    }

    /// Sends a command after a pause, unless the work is over by then. The reply is nil when there is none in time.
    private func send(_ command: ClientCommand, then: @escaping (Document?) -> Void) {
        let simulation = workload.simulation
        let pause = 1_000_000 + random.next() % (command.sequences.isEmpty ? 120_000_000 : 40_000_000)
        simulation.schedule(after: pause) { [unowned self, unowned simulation] in
            guard workload.isWorking else { return }
            let node = NodeID(1 + random.next() % UInt64(simulation.plan.nodes))
            let what = "\(command.body) \(command.sequences.first?.documents.first ?? [:]) at \(node)"
            simulation.trace("rotations: \(what) \(command.session?.text ?? "")")
            var isAnswered = false
            let answered = { [unowned simulation] (reply: Document?) in
                guard !exchange(&isAnswered, with: true) else { return }
                simulation.trace("rotations: \(what) → \(reply?.removing("upserted") ?? [:])")
                then(reply)
            }
            workload.run(command, on: node, completion: answered)
            simulation.schedule(after: Self.patienceNanoseconds) { answered(nil) }
        }
    }

    // MARK: - The ledger

    func check(asking ask: (Document) -> Document?) {
        let simulation = workload.simulation
        func batch(_ command: Document) -> [Document] {
            ask(command)?["cursor"]?.asDocument?["firstBatch"]?.asArray?.compactMap(\.asDocument) ?? []
        }
        // Routers go on with what their clients have given up.
        simulation.pump(until: simulation.now + Self.patienceNanoseconds)
        var reached: [Int: Set<Int64>] = [:]
        for name in batch(["listCollections": 1, "nameOnly": true]).compactMap({ $0["name"]?.stringValue })
        where name.hasPrefix(Self.kept) || name.hasPrefix(Self.lossy) {
            for document in batch(["find": .text(name), "batchSize": 100_000]) {
                let id = document["_id"]?.int64Exactly ?? 0
                for mark in (document["marks"]?.asArray ?? []).compactMap(\.int64Exactly)
                where !reached[Int(mark), default: []].insert(id).inserted {
                    return simulation.fail("rotations: write \(mark) has reached document \(id) twice, also in \(name)")
                }
            }
        }
        for (number, write) in writes.sorted(by: { $0.key < $1.key }) {
            let count = reached[number]?.count ?? 0
            let least = write.name == Self.kept ? write.told ?? 0 : 0
            guard (least...(write.told ?? Self.statements)).contains(count) else {
                return simulation.fail("rotations: write \(number) has reached \(count) documents: \(write)")
            }
        }
    }
}
