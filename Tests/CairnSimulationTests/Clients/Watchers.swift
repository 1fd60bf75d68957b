import CairnBSON
import CairnBase
import CairnRaft
import CairnRouter
import CairnTestSupport

/// Clients of change streams. One rebuilds all collections from their events; the others must see what it has seen.
final class Watchers {
    private unowned let workload: Workload
    private let all: Watcher
    /// It takes one event, and resumes from that one's token at any node.
    private let resumer: Watcher
    /// Of a collection each, so that routers read only some groups.
    private let narrow: [Watcher]

    init(workload: Workload, seed: UInt64) {
        var random = SeededGenerator(seed: seed ^ 0x77_6174)
        self.workload = workload
        all = Watcher(workload, collection: nil, random: random.split())
        // Watching all, it has each router that it comes by read every group, which hides what the narrow ones lack.
        let resumed = seed % 2 == 1 ? "accounts" : nil
        resumer = Watcher(workload, collection: resumed, random: random.split(), resumesEachTime: true)
        narrow = [Workload.ledger, "accounts"].map { Watcher(workload, collection: $0, random: random.split()) }
    }

    var eventCount: Int { all.events.count }

    /// Before anything is written.
    func open(then: @escaping () -> Void) {
        all.open { [unowned self] in
            for watcher in narrow + [resumer] { watcher.token = all.token }
            then()
        }
    }

    func begin() { for watcher in narrow + [all, resumer] { watcher.goOn() } }

    /// Once nobody writes any more.
    func verify() {
        let simulation = workload.simulation
        defer { for watcher in narrow + [all, resumer] { watcher.isStopped = true } }
        var difference: String? = "nothing was compared"
        // A write whose client has given up may still come, so the two are compared until they agree.
        for _ in 0..<20 where difference != nil && simulation.violation == nil {
            simulation.pump(until: simulation.now + 1_000_000_000)
            difference = differenceToSource()
            simulation.trace("streams: \(difference ?? "the events have rebuilt all")")
        }
        if let difference { return simulation.fail("streams: \(difference)") }
        let wanted = { [all] (watcher: Watcher) in
            all.events.filter {
                watcher.collection == nil || $0["ns"]?.asDocument?["coll"]?.stringValue == watcher.collection
            }
        }
        let others = narrow + [resumer]
        _ = simulation.pump(limit: 120_000_000_000) { others.allSatisfy { $0.token >= all.lastEventToken } }
        for watcher in others where watcher.events != wanted(watcher) {
            let first = zip(watcher.events, wanted(watcher)).first { $0 != $1 }
            simulation.fail(
                "streams: the watcher of \(watcher.collection ?? "all") has \(watcher.events.count) events of "
                    + "\(wanted(watcher).count); the first that differ: \(String(describing: first))")
        }
    }

    private func differenceToSource() -> String? {
        var rebuilt: [String: [Value: Document]] = [:]
        var ended: Set<Document> = []
        var (lastToken, lastTransaction): (String, Document?) = ("", nil)
        for event in all.events {
            let (token, transaction) = (
                Watcher.text(event["_id"]), event["lsid"].map { ["s": $0, "n": event["txnNumber"]!] as Document }
            )
            guard token > lastToken else { return "\(event) is out of order" }
            if transaction != lastTransaction, let last = lastTransaction { ended.insert(last) }
            if let transaction, ended.contains(transaction) { return "\(event) is apart from its transaction" }
            (lastToken, lastTransaction) = (token, transaction)
            guard let name = event["ns"]?.asDocument?["coll"]?.stringValue,
                let id = event["documentKey"]?.asDocument?["_id"]
            else { return "\(event) is about no document" }
            let old = rebuilt[name]?[id]
            guard (old == nil) == (event["operationType"] == "insert") else { return "\(event) meets \(old ?? [:])" }
            var new = event["fullDocument"]?.asDocument
            if let description = event["updateDescription"]?.asDocument {
                new = old?.applying(description)
                guard new != nil else { return "\(event) does not fit \(old ?? [:])" }
            }
            rebuilt[name, default: [:]][id] = new
        }
        for name in workload.collections {
            var reply: Document??
            workload.ask(["find": .text(name), "batchSize": 1_000_000]) { reply = .some($0) }
            _ = workload.simulation.pump(limit: 5_000_000_000) { reply != nil }
            guard let found = reply??["cursor"]?.asDocument?["firstBatch"]?.asArray?.compactMap(\.asDocument) else {
                return "\(name) cannot be read"
            }
            let odd = Set(found).symmetricDifference(rebuilt[name, default: [:]].values)
            guard odd.isEmpty else {
                return "\(name) and its events differ in \(odd.map(\.description).sorted().prefix(2))"
            }
        }
        return nil
    }
}

/// Reads a stream as a driver does, and resumes at any node after any failure.
private final class Watcher {
    private static let patienceNanoseconds: UInt64 = 2_500_000_000

    private unowned let workload: Workload
    let collection: String?
    private var random: SeededGenerator
    private let resumesEachTime: Bool
    private var node = NodeID(1)
    private(set) var events: [Document] = []
    var token = ""
    var isStopped = false

    init(_ workload: Workload, collection: String?, random: SeededGenerator, resumesEachTime: Bool = false) {
        (self.workload, self.collection, self.random) = (workload, collection, random)
        self.resumesEachTime = resumesEachTime
    }

    static func text(_ token: Value?) -> String { token?.asDocument?["_data"]?.stringValue ?? "" }

    var lastEventToken: String { Self.text(events.last?["_id"]) }

    func open(then: @escaping () -> Void) {
        aggregate { [unowned self] cursor in
            guard let cursor else { return open(then: then) }
            close(cursor)
            then()
        }
    }

    func goOn() {
        guard !isStopped else { return }
        aggregate { [unowned self] cursor in if let cursor { getMore(cursor) } else { goOn() } }
    }

    private var name: Value { .text(collection ?? "$cmd.aggregate") }

    private func aggregate(then: @escaping (Int64?) -> Void) {
        node = NodeID(1 + random.next() % UInt64(workload.simulation.plan.nodes))
        let options: Document = token.isEmpty ? [:] : ["resumeAfter": ["_data": .text(token)]]
        let stages: Value = [["$changeStream": .document(options)]]
        send(["aggregate": collection.map(Value.text) ?? 1, "pipeline": stages, "cursor": [:]], then: then)
    }

    private func getMore(_ cursor: Int64) {
        guard !isStopped else { return }
        let size: Int32 = resumesEachTime ? 1 : random.oneIn(3) ? 2 : 1_000
        send(["getMore": .int64(cursor), "collection": name, "batchSize": .int32(size), "maxTimeMS": 200]) {
            [unowned self] open in
            guard open != nil else { return goOn() }
            guard resumesEachTime || random.oneIn(200) else { return getMore(cursor) }
            close(cursor)
            goOn()
        }
    }

    private func close(_ cursor: Int64) {
        let body: Document = ["killCursors": name, "cursors": [.int64(cursor)]]
        workload.run(ClientCommand(name: "killCursors", database: Workload.database, body: body), on: node) { _ in }
    }

    /// - Parameter then: gets the cursor; nil when it is lost.
    private func send(_ body: Document, then: @escaping (Int64?) -> Void) {
        var isAnswered = false
        let simulation = workload.simulation
        let answered = { [unowned self, unowned simulation] (reply: Document?) in
            guard !exchange(&isAnswered, with: true) else { return }
            guard let cursor = reply?["cursor"]?.asDocument else {
                simulation.trace("\(body) at \(node) → \(reply ?? [:])")
                // Lost cursors, groups out of reach, and no room to open a stream; one that is open has to wait.
                let hasNoRoom = simulation.plan.fullDisks && body["aggregate"] != nil && reply?["code"] == 14031
                if let reply, reply["code"] != 6, reply["code"] != 43, !hasNoRoom {
                    simulation.fail("streams: \(body) → \(reply)")
                }
                return simulation.schedule(after: 20_000_000) { then(nil) }
            }
            let batch = cursor["nextBatch"]?.asArray?.compactMap(\.asDocument) ?? []
            for event in batch { simulation.trace("\(collection ?? "all") at \(node): \(event)") }
            events += batch
            let next = Self.text(resumesEachTime && !batch.isEmpty ? batch[0]["_id"] : cursor["postBatchResumeToken"])
            if next < token { simulation.fail("streams: the token \(next) comes after \(token)") }
            token = next
            simulation.schedule(after: 200_000) { then(cursor["id"]?.int64Exactly) }
        }
        let command = ClientCommand(name: body.first!.name.string, database: Workload.database, body: body)
        workload.run(command, on: node, completion: answered)
        simulation.schedule(after: Self.patienceNanoseconds) { answered(nil) }
    }
}
