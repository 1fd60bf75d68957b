import CairnBSON
import CairnProtocol
import CairnQuery
import CairnScheduling

/// Keeps work that a client can make long off the router's loop, on which others would wait for it.
final class Offloader {
    /// Bytes of documents that may be copied on the loop.
    static let bytesCopiedAtOnce = 1 << 20

    /// Without workers, everything runs on the loop.
    private let workers: (any Workers)?
    let clock: any Scheduler
    let options: RouterOptions

    init(_ workers: (any Workers)?, _ clock: any Scheduler, _ options: RouterOptions) {
        (self.workers, self.clock, self.options) = (workers, clock, options)
    }

    /// Runs `work` on a worker, until the deadline or the end of the command at most.
    ///
    /// - Parameters:
    ///   - byteCount: of the query that `work` parses, if any.
    ///   - isBounded: whether `work` evaluates nothing of a client's, so that its time goes by its bytes.
    /// - Throws: what `work` throws; code 50 when it does not end in time, 11601 when the command is cancelled.
    func offload<Value: Sendable>(
        parsing byteCount: Int = 0, isBounded: Bool = false, _ context: CommandContext,
        _ work: @escaping @Sendable () throws(QueryError) -> Value
    ) async throws(QueryError) -> Value {
        let interruption = Interruption()
        let memory = options.queryMemory
        let result = await withTaskCancellationHandler {
            guard let workers else { return Self.outcome(of: work, WorkMeter(interruption: interruption)) }
            let clock = workers.monotonicClock
            let metered: @Sendable () -> Result<Value, QueryError> = {
                let meter = WorkMeter(memory: memory, interruption: interruption) { clock() >= context.deadline }
                return Self.outcome(of: work, meter)
            }
            return await withCheckedContinuation { continuation in
                workers.submit(isBounded ? .bulk : .unbounded(.routing), inputBytes: byteCount, metered) {
                    continuation.resume(returning: $0)
                }
            }
        } onCancel: {
            interruption.raise()
        }
        return try result.get()
    }

    /// Runs `work`, which handles `count` statements or documents: on a worker when they or their bytes are many.
    func offloadIfMany<Value: Sendable>(
        _ count: Int, copying byteCount: Int = 0, _ context: CommandContext = .endless,
        _ work: @escaping @Sendable () throws(QueryError) -> Value
    ) async throws(QueryError) -> Value {
        guard count > Int(GroupRequest.statementsOfPart) || byteCount > Self.bytesCopiedAtOnce else {
            return try work()
        }
        return try await offload(isBounded: true, context, work)
    }

    /// Runs `work`, which copies `byteCount` bytes and cannot fail: on a worker when they are many.
    func copying<Value: Sendable>(_ byteCount: Int, _ work: @escaping @Sendable () -> Value) async -> Value {
        guard byteCount > Self.bytesCopiedAtOnce, let workers else { return work() }
        return await withCheckedContinuation { continuation in
            workers.submit(.bulk, work) { continuation.resume(returning: $0) }
        }
    }

    /// Runs `work` on a worker for the fast path, which has no task to wait in.
    func offload<Value: Sendable>(_ work: @escaping @Sendable () -> Value, then: @escaping (Value) -> Void) {
        guard let workers else { return then(work()) }
        workers.submit(.bulk, work) { then($0) }
    }

    /// Runs `work` inline, and from its start on a worker if it exceeds ``RouterOptions/stepsAtOnce``.
    func offloadIfLong<Value: Sendable>(
        _ context: CommandContext, _ work: @escaping @Sendable () throws(QueryError) -> Value
    ) async throws(QueryError) -> Value {
        let meter = WorkMeter(steps: options.stepsAtOnce)
        let result = Self.outcome(of: work, meter)
        guard meter.isSpent else { return try result.get() }
        return try await offload(context, work)
    }

    /// As ``offloadIfLong(_:_:)``, but goes straight to a worker with long input: parsing and copying count no steps.
    func offloadIfLong<Value: Sendable>(
        reading byteCount: Int, _ context: CommandContext, _ work: @escaping @Sendable () throws(QueryError) -> Value
    ) async throws(QueryError) -> Value {
        guard byteCount > options.argumentBytesAtOnce else { return try await offloadIfLong(context, work) }
        return try await offload(parsing: byteCount, context, work)
    }

    /// The documents that match a client's filter, however long or costly that is.
    func matching(
        _ filter: Document, _ collation: Collation? = nil, among documents: [Document], _ context: CommandContext
    ) async throws(QueryError) -> [Document] {
        guard !filter.isEmpty else { return documents }
        let now = clock.wallMilliseconds
        return try await offloadIfLong(reading: filter.byteCount, context) { () throws(QueryError) in
            var environment = QueryContext(nowMilliseconds: now)
            environment.collation = collation
            let parsed = try Filter(parsing: filter, context: environment)
            var found: [Document] = []
            for document in documents where try parsed.matches(document) { found.append(document) }
            return found
        }
    }

    private static func outcome<Value>(
        of work: () throws(QueryError) -> Value, _ meter: WorkMeter
    ) -> Result<Value, QueryError> {
        do throws(QueryError) {
            let value = try meter.run(work)
            try meter.checkEnd()
            return .success(value)
        } catch {
            return .failure(error)
        }
    }

    /// Yields to the loop's next iteration if the time slice that began at `begin` is over. `Task.yield` would keep
    /// sockets and timers waiting.
    ///
    /// - Throws: when the command is cancelled.
    func yield(since begin: inout UInt64) async throws(QueryError) {
        if Task.isCancelled { throw .interruption }
        let now = clock.nanoseconds
        guard now &- begin > options.sliceNanoseconds else { return }
        await clock.yield()
        begin = clock.nanoseconds
        if Task.isCancelled { throw .interruption }
    }
}

extension RandomAccessCollection<Document> {
    var byteCount: Int { reduce(0) { $0 + $1.byteCount } }
}
