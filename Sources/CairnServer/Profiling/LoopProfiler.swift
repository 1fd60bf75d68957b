import CairnBSON
import CairnRouter
import Logging
import NIOCore

/// Admits so many a second.
struct SecondQuota {
    let perSecond: Int
    private var second: UInt64 = 0
    private var admitted = 0

    init(perSecond: Int) { self.perSecond = perSecond }

    /// - Parameter now: nanoseconds of a clock that never jumps.
    mutating func admit(now: UInt64) -> Bool {
        let current = now / 1_000_000_000
        if current != second { (second, admitted) = (current, 0) }
        guard admitted < perSecond else { return false }
        admitted += 1
        return true
    }
}

/// Times the commands of one event loop: for `top`, `latencyStats` and `/metrics`, for the node's ``Profiler``, and for
/// the log of slow operations.
final class LoopProfiler {
    private(set) var collectionUses = CollectionUses()
    private(set) var latencies: CommandLatencies
    private(set) var history = ActivityHistory()

    private let router: Router
    private let shared: NodeShared
    private let clock: LoopClock
    private let loops: [NodeLoop]
    /// For the plans of operations that are only logged.
    private var explains = SecondQuota(perSecond: 10)
    private var linesWhileSaturated = SecondQuota(perSecond: 20)
    /// Since the last slow operation that was logged.
    private var linesLeftOut = 0

    init(_ router: Router, _ shared: NodeShared, _ clock: LoopClock, loops: [NodeLoop]) {
        (self.router, self.shared, self.clock, self.loops) = (router, shared, clock, loops)
        latencies = CommandLatencies(shared.commands)
    }

    func everySecond() {
        history.tick(seconds: Int(clock.wallMilliseconds / 1_000)) { latencies.totals(in: shared.commands) }
    }

    /// After a command that has succeeded: a collection that is made again under a dropped one's name counts from 0.
    func forgetUses(ofDroppedBy request: ClientRequest) async {
        if request.name == "dropDatabase" {
            await loops.onEach { $0.dispatcher.profiler.collectionUses.forget(database: request.database) }
        } else if request.name == "drop", let namespace = request.namespace {
            await loops.onEach { $0.dispatcher.profiler.collectionUses.forget(namespace) }
        }
    }

    /// Counts an operation, and writes it down where it is slow or its database is profiled.
    func note(
        _ request: ClientRequest, _ command: Command, reply: Document, since start: NIODeadline,
        on connection: ClientConnection
    ) async {
        let elapsed = (NIODeadline.now() - start).nanoseconds
        let specification = command.specification
        // A failure has `ok` first, which spares the search through a reply of documents.
        let hasFailed = reply.first.map { $0.isNamed("ok") && !$0.value.isTruthy } ?? false
        latencies.note(command, microseconds: elapsed / 1_000, hasFailed: hasFailed)
        if command.isRouted, let collection = specification.collection(of: request.body) {
            collectionUses.note(
                "\(request.database).\(collection)", .init(specification.kind), microseconds: elapsed / 1_000)
        }
        // A change stream waits for as long as its client asks it to, which is not slow.
        let waits = specification.kind == .getmore && reply["cursor"]?.asDocument?["postBatchResumeToken"] != nil
        guard let interest = shared.profiler.interest(in: request.database, nanoseconds: waits ? 0 : elapsed),
            !specification.traits.contains(.unprofiled)
        else { return }
        if interest.isOnlySlow, leavesOutSlowOperation() { return }
        // When everything is slow, asking for plans must not make it slower.
        // Nor must a long answer stay in memory for it while others are under way.
        let isLong = reply.byteCount > LargeMessages.byteCount
        let asksForPlan = interest.isRecorded || !isLong && explains.admit(now: clock.nanoseconds)
        var record = OperationRecord.make(
            request, specification, reply: reply, on: connection, milliseconds: elapsed / 1_000_000,
            endedAt: clock.wallMilliseconds, planSummary: asksForPlan ? await planSummary(of: request, command) : nil)
        if shared.configuration.redactsLog == true { record = OperationRecord.redacted(record) }
        guard shared.profiler.add(record, of: request.database, interest) else { return }
        if !shared.logsValues { record = OperationRecord.redacted(record) }
        shared.profiler.remember(slow: record)
        var metadata: Logger.Metadata = [
            "ns": "\(request.recordedNamespace(specification))", "durationMillis": "\(elapsed / 1_000_000)",
            "planSummary": "\(record["planSummary"]?.stringValue ?? "-")",
            "command": "\(ExtendedJSON.beginning(of: record["command"]?.asDocument ?? Document(), bytesMax: 2_000))",
            "client": "\(connection.remote)",
        ]
        if linesLeftOut > 0 { metadata["leftOut"] = "\(exchange(&linesLeftOut, with: 0))" }
        shared.logger.info("slow operation", metadata: metadata)
    }

    /// On a saturated loop all requests are slow, and a line takes longer than a short request: to log each would make
    /// the backlog longer still.
    private func leavesOutSlowOperation() -> Bool {
        let now = clock.nanoseconds
        guard clock.scheduler.isSaturated, !linesWhileSaturated.admit(now: now) else { return false }
        linesLeftOut += 1
        return true
    }

    /// The plan that such a command would have now. It had the same, unless an index came or went meanwhile.
    private func planSummary(of request: ClientRequest, _ command: Command) async -> String? {
        guard command.specification.traits.contains(.planned),
            request.body.byteCount <= OperationRecord.plannedBytesMax, let namespace = request.namespace,
            // Documents that are made when they are asked for are not found by a plan.
            request.database != "config", !namespace.hasSuffix(".system.profile")
        else { return nil }
        var inner = request.body
        for sequence in request.sequences {
            guard sequence.documents.count == 1, sequence.documents[0].byteCount <= OperationRecord.plannedBytesMax
            else { return nil }
            inner.append(sequence.name, .array(BSONArray(sequence.documents.map { .document($0) })))
        }
        let explained = await router.run(
            ClientCommand(
                name: "explain", database: request.database,
                body: ["explain": .document(inner), "verbosity": "queryPlanner"],
                deadline: clock.nanoseconds + 1_000_000_000))
        return PlanSummary.text(of: explained)
    }
}
