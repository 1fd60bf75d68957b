import CairnBSON
import CairnBase
import CairnRaft
import CairnRouter
import CairnTestSupport

/// The clients of a simulated cluster, and what they saw.
///
/// Four collections, a kind of thing each: registers with a secondary index, counters, lists, and a ledger of documents that are
/// only inserted.
final class Workload {
    static let database = "simulation"
    static let registers = "registers"
    static let counters = "counters"
    static let lists = "lists"
    static let ledger = "ledger"
    static let collections = [registers, counters, lists, ledger]
    static let keys: UInt64 = 5

    unowned let simulation: Simulation
    var random: SeededGenerator
    private(set) var isReady = false
    private(set) var isWorking = false
    private var clients: [SimulatedClient] = []
    /// In some runs there is one more.
    private(set) var large: LargeRequests?
    private(set) var transactions: TransactionClients?
    private(set) var watchers: Watchers?
    private(set) var rotations: Rotations?

    var registerHistory = History<Int, RegisterModel>()
    var counterHistory = History<Int, CounterModel>()
    var listHistory = History<Int, ListModel>()
    /// Documents that were sent to the ledger, and what was answered: nil while nothing was.
    var ledgerEntries: [Int: Bool?] = [:]
    private var nextValue = 0
    private(set) var answers = 0

    init(simulation: Simulation, clients count: Int, random: SeededGenerator) {
        self.simulation = simulation
        self.random = random
        clients = (1...count).map { SimulatedClient(number: $0, workload: self) }
        if simulation.sendsLargeRequests { large = LargeRequests(workload: self, seed: simulation.seed) }
        if simulation.plan.transactions { transactions = TransactionClients(workload: self, seed: simulation.seed) }
        if simulation.plan.streams { watchers = Watchers(workload: self, seed: simulation.seed) }
        if simulation.plan.rotates { rotations = Rotations(workload: self, seed: simulation.seed) }
    }

    /// A number that nobody has had.
    func newValue() -> Int {
        nextValue += 1
        return nextValue
    }

    func countAnswer() { answers += 1 }

    /// Whether the next read is to be one of several groups.
    func asksAllGroups() -> Bool { random.oneIn(3) }

    /// The index by which the next register is read; nil for its `_id`.
    func nextSearch() -> RegisterSearch? {
        guard simulation.plan.searches else { return nil }
        return RegisterSearch.allCases[Int(random.next() % UInt64(RegisterSearch.allCases.count))]
    }

    // MARK: Phases

    var collections: [String] { Self.collections + (transactions == nil ? [] : TransactionClients.collections) }

    func makeCollections() { make((simulation.plan.transactionsMakeCollections ? Self.collections : collections)[...]) }

    private func make(_ left: ArraySlice<String>) {
        guard let name = left.first else {
            let plain: Document = [
                "createIndexes": .text(Self.registers), "indexes": [["key": ["v": 1], "name": "v_1"]],
            ]
            return makeIndexes([plain] + (simulation.plan.searches ? RegisterSearch.indexes : []))
        }
        repeatUntilOK(["create": .string(BSONString(name))]) { [unowned self] in make(left.dropFirst()) }
    }

    private func makeIndexes(_ commands: [Document]) {
        if let command = commands.first {
            return repeatUntilOK(command) { [unowned self] in makeIndexes(Array(commands.dropFirst())) }
        }
        guard let watchers else { return isReady = true }
        watchers.open { [unowned self] in isReady = true }
    }

    private func repeatUntilOK(_ body: Document, then: @escaping () -> Void) {
        let node = simulation.machines[Int(random.next() % UInt64(simulation.machines.count))].id
        run(ClientCommand(name: body.first!.name.string, database: Self.database, body: body), on: node) {
            [unowned self] reply in
            if let reply, reply["ok"] == 1.0 || reply["code"] == 48 { return then() }
            simulation.schedule(after: 100_000_000) { [unowned self] in repeatUntilOK(body, then: then) }
        }
    }

    func begin() {
        isWorking = true
        for client in clients { client.pauseAndGoOn() }
        large?.pauseAndGoOn()
        transactions?.begin()
        watchers?.begin()
        rotations?.begin()
        guard simulation.plan.spreads else { return }
        for name in collections {
            simulation.schedule(after: random.next() % simulation.plan.faultNanoseconds) { [unowned self] in
                spread(name)
            }
        }
    }

    /// Spreads a collection, on a client's request or as when it has outgrown its group, and again until that is done.
    private func spread(_ name: String) {
        guard isWorking else { return }
        let node = simulation.machines[Int(random.next() % UInt64(simulation.machines.count))].id
        let isAsked = random.oneIn(2)
        let command = ClientCommand(
            name: "shardCollection", database: "admin",
            body: ["shardCollection": .string(BSONString("\(Self.database).\(name)")), "key": ["_id": "hashed"]])
        let goOn = { [unowned self] (reply: Document?) in
            simulation.trace("spreading \(name): \(reply.map { "\($0)" } ?? "no answer")")
            if reply?["ok"] != 1.0 { simulation.schedule(after: 200_000_000) { [unowned self] in spread(name) } }
        }
        if isAsked { return run(command, on: node, completion: goOn) }
        let groups =
            simulation.machine(node).process?.groups.sorted { $0.key < $1.key }.map(\.value.database.descriptors) ?? []
        guard let outgrown = groups.joined().first(where: { $0.name == name && $0.groups.count == 1 }) else {
            return goOn(nil)
        }
        run(on: node, completion: goOn) { router in
            do throws(QueryError) {
                return ["ok": .double(try await router.copier.shard(outgrown) ? 1 : 0)]
            } catch {
                return Router.errorReply(error)
            }
        }
    }

    func end() { isWorking = false }

    /// Whether no client waits for an answer.
    var isQuiet: Bool {
        clients.allSatisfy { !$0.isBusy } && large?.isBusy != true && transactions?.busyCount ?? 0 == 0
    }

    func processEnded(on node: NodeID) {
        for client in clients { client.processEnded(on: node) }
    }

    // MARK: Commands

    /// Runs a command on a node's router. `completion` hears the reply, or nil when the node is down or ends meanwhile; never both.
    func run(_ command: ClientCommand, on node: NodeID, completion: @escaping (Document?) -> Void) {
        run(on: node, completion: completion) { await $0.run(command) }
    }

    private func run(
        on node: NodeID, completion: @escaping (Document?) -> Void, _ work: @escaping (Router) async -> Document
    ) {
        guard let process = simulation.machine(node).process else {
            return simulation.schedule(after: 5_000_000) { completion(nil) }
        }
        let executor = simulation.executor
        process.run(isRequest: true) { [unowned process] in
            let router = process.router!
            executor.start { [weak process] in
                let reply = await work(router)
                let isGone = process?.hasEnded ?? true
                completion(isGone ? nil : reply)
            }
        }
    }
}
