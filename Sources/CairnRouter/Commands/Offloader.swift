import CairnBSON
import CairnProtocol
import CairnQuery
import CairnScheduling

/// Keeps work that a client can make long off the router's loop, on which others would wait for it.
final class Offloader {
    /// Bytes of documents that may be copied on the loop.
    static let bytesCopiedAtOnce = 1 << 20

    /// Nil does everything on the loop.
    private let workers: (any Workers)?
    let clock: any Scheduler
    let options: RouterOptions

    init(_ workers: (any Workers)?, _ clock: any Scheduler, _ options: RouterOptions) {
        (self.workers, self.clock, self.options) = (workers, clock, options)
    }

    /// Does something on another thread, until the deadline or the end of the command at most.
    ///
    /// - Parameters:
    ///   - byteCount: of the query that it parses, if any.
    ///   - isBounded: whether it evaluates nothing of a client's, so that its time goes by its bytes.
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

    /// Does something for each of `count` statements or documents: on another thread when they or their bytes are many.
    func offloadIfMany<Value: Sendable>(
        _ count: Int, copying byteCount: Int = 0, _ context: CommandContext = .endless,
        _ work: @escaping @Sendable () throws(QueryError) -> Value
    ) async throws(QueryError) -> Value {
        guard count > Int(GroupRequest.statementsOfPart) || byteCount > Self.bytesCopiedAtOnce else {
            return try work()
        }
        return try await offload(isBounded: true, context, work)
    }

    /// Does something that copies so many bytes and cannot fail: on another thread when they are many.
    func copying<Value: Sendable>(_ byteCount: Int, _ work: @escaping @Sendable () -> Value) async -> Value {
        guard byteCount > Self.bytesCopiedAtOnce, let workers else { return work() }
        return await withCheckedContinuation { continuation in
            workers.submit(.bulk, work) { continuation.resume(returning: $0) }
        }
    }

    /// Does something on another thread for the fast path, which has no task to wait in.
    func offload<Value: Sendable>(_ work: @escaping @Sendable () -> Value, then: @escaping (Value) -> Void) {
        guard let workers else { return then(work()) }
        workers.submit(.bulk, work) { then($0) }
    }

    /// Does something on the loop, and begins anew on another thread when that takes more than a
    /// millisecond or so.
    func offloadIfLong<Value: Sendable>(
        _ context: CommandContext, _ work: @escaping @Sendable () throws(QueryError) -> Value
    ) async throws(QueryError) -> Value {
        let meter = WorkMeter(steps: options.stepsAtOnce)
        let result = Self.outcome(of: work, meter)
        guard meter.isSpent else { return try result.get() }
        return try await offload(context, work)
    }

    /// The same for work that parses or copies so many bytes, for which no steps are counted.
    func offloadIfLong<Value: Sendable>(
        reading byteCount: Int, _ context: CommandContext, _ work: @escaping @Sendable () throws(QueryError) -> Value
    ) async throws(QueryError) -> Value {
        guard byteCount > options.argumentBytesAtOnce else { return try await offloadIfLong(context, work) }
        return try await offload(parsing: byteCount, context, work)
    }

    /// Those of some documents that match a client's filter, however long or costly that is.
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

    /// Lets others have the loop when this command has had it for long: sockets and timers too, which a task that only
    /// yields would keep waiting.
    ///
    /// - Throws: when the command is cancelled.
    func yield(since begin: inout UInt64) async throws(QueryError) {
        if Task.isCancelled { throw .interruption }
        let now = clock.nanoseconds
        guard now &- begin > options.turnNanoseconds else { return }
        await clock.yield()
        begin = clock.nanoseconds
        if Task.isCancelled { throw .interruption }
    }
}

extension [Document] {
    var byteCount: Int { reduce(0) { $0 + $1.byteCount } }
}
