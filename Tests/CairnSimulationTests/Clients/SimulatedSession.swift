import CairnBSON
import CairnBase
import CairnProtocol
import CairnRaft
import CairnRouter
import CairnTestSupport

/// Runs one transaction after the other as a driver does: at one node, and a commit again at any until that knows.
final class SimulatedSession {
    /// A command, and what to do with its reply once it has succeeded.
    typealias Statement = (body: Document, note: (_ reply: Document) -> Void)
    private static let patienceNanoseconds: UInt64 = 1_800_000_000

    private unowned let workload: Workload
    private var random: SeededGenerator
    private var stamp: SessionStamp
    private var node = NodeID(1)
    private var token = Value.null

    init(workload: Workload, random: SeededGenerator) {
        self.workload = workload
        self.random = random
        stamp = SessionStamp(sessionHigh: self.random.next(), sessionLow: self.random.next(), transactionNumber: 0)
    }

    /// A command outside transactions, sent once. The reply is nil unless it has succeeded.
    func ask(_ body: Document, then: @escaping (Document?) -> Void) {
        chooseNode()
        send(ClientCommand(name: body.first!.name.string, database: Workload.database, body: body)) {
            then(Self.hasSucceeded($0) ? $0 : nil)
        }
    }

    func run(_ statements: [Statement], isSerializable: Bool, then: @escaping (AppendHistory.Outcome) -> Void) {
        stamp = SessionStamp(
            sessionHigh: stamp.sessionHigh, sessionLow: stamp.sessionLow,
            transactionNumber: stamp.transactionNumber + 1)
        token = .null
        chooseNode()
        var statements = statements
        statements[0].body.append("startTransaction", true)
        statements[0].body.append("readConcern", ["level": isSerializable ? "linearizable" : "snapshot"])
        run(statements[...], then)
    }

    private func run(_ left: ArraySlice<Statement>, _ then: @escaping (AppendHistory.Outcome) -> Void) {
        guard let (body, note) = left.first else {
            // Some clients change their minds, and some just go away.
            if random.oneIn(60) { return then(.aborted) }
            return random.oneIn(15) ? abort(then) : commit(tries: 4, then)
        }
        send(body, to: Workload.database) { [unowned self] reply in
            guard let reply, Self.hasSucceeded(reply) else { return abort(then) }
            token = reply["recoveryToken"] ?? token
            note(reply)
            run(left.dropFirst(), then)
        }
    }

    private func abort(_ then: @escaping (AppendHistory.Outcome) -> Void) {
        send(["abortTransaction": 1, "recoveryToken": token], to: "admin") { _ in then(.aborted) }
    }

    private func commit(tries: Int, _ then: @escaping (AppendHistory.Outcome) -> Void) {
        send(["commitTransaction": 1, "recoveryToken": token], to: "admin") { [unowned self] reply in
            if Self.hasSucceeded(reply) { return then(.committed) }
            if reply?["errorLabels"] == ["TransientTransactionError"] { return then(.aborted) }
            guard tries > 1 else { return then(.unknown) }
            chooseNode()
            commit(tries: tries - 1, then)
        }
    }

    private func chooseNode() { node = NodeID(1 + random.next() % UInt64(workload.simulation.plan.nodes)) }

    private static func hasSucceeded(_ reply: Document?) -> Bool { reply?["ok"] == 1.0 && reply?["writeErrors"] == nil }

    private func send(_ body: Document, to database: String, then: @escaping (Document?) -> Void) {
        let whole = body.appending("autocommit", false)
        send(ClientCommand(name: body.first!.name.string, database: database, body: whole, session: stamp), then: then)
    }

    private func send(_ command: ClientCommand, then: @escaping (Document?) -> Void) {
        var isAnswered = false
        let (simulation, node) = (workload.simulation, node)
        let answered = { [unowned simulation] (reply: Document?) in
            guard !exchange(&isAnswered, with: true) else { return }
            simulation.trace("\(command.session?.text ?? "") at \(node): \(command.body) → \(reply ?? [:])")
            simulation.schedule(after: 100_000) { then(reply) }
        }
        workload.run(command, on: node, completion: answered)
        simulation.schedule(after: Self.patienceNanoseconds) { answered(nil) }
    }
}
