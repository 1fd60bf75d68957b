import CairnBSON
import CairnQuery

// Work of commands that may take long without waiting for anybody: it leaves the loop, on which others would wait for
// it.
extension Router {
    /// Does something on another thread, until the deadline or the end of the command at most.
    ///
    /// - Parameters:
    ///   - byteCount: of the query that it parses, if any.
    ///   - isBounded: whether it evaluates nothing of a client's, so that its time goes by its bytes.
    /// - Throws: what `work` throws; code 50 when it does not end in time, 11601 when the command is cancelled.
    func apart<Value: Sendable>(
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
                if isBounded {
                    workers.runBounded(metered) { continuation.resume(returning: $0) }
                } else {
                    workers.runLong(parsing: byteCount, metered) { continuation.resume(returning: $0) }
                }
            }
        } onCancel: {
            interruption.raise()
        }
        return try result.get()
    }

    /// Reads the statements of a command: on another thread when there are many.
    func apartIfMany<Value: Sendable>(
        _ command: ClientCommand, _ work: @escaping @Sendable () throws(QueryError) -> Value
    ) async throws(QueryError) -> Value {
        try await apartIfMany(command.statementCount, command.context, work)
    }

    /// Does something for each of `count` statements or documents: on another thread when they or their bytes are many.
    func apartIfMany<Value: Sendable>(
        _ count: Int, copying byteCount: Int = 0, _ context: CommandContext = .endless,
        _ work: @escaping @Sendable () throws(QueryError) -> Value
    ) async throws(QueryError) -> Value {
        guard count > Int(GroupRequest.statementsOfPart) || byteCount > Self.bytesCopiedAtOnce else {
            return try work()
        }
        return try await apart(isBounded: true, context, work)
    }

    /// Does something that copies so many bytes and cannot fail: on another thread when they are many.
    func copying<Value: Sendable>(_ byteCount: Int, _ work: @escaping @Sendable () -> Value) async -> Value {
        guard byteCount > Self.bytesCopiedAtOnce, let workers else { return work() }
        return await withCheckedContinuation { continuation in workers.run(work) { continuation.resume(returning: $0) }
        }
    }

    /// Does something where the command stands, and begins anew on another thread when that takes more than a
    /// millisecond or so.
    func hereOrApart<Value: Sendable>(
        _ context: CommandContext, _ work: @escaping @Sendable () throws(QueryError) -> Value
    ) async throws(QueryError) -> Value {
        let meter = WorkMeter(steps: options.stepsAtOnce)
        let result = Self.outcome(of: work, meter)
        guard meter.isSpent else { return try result.get() }
        return try await apart(context, work)
    }

    /// The same for work that parses or copies so many bytes, for which no steps are counted.
    func hereOrApart<Value: Sendable>(
        reading byteCount: Int, _ context: CommandContext, _ work: @escaping @Sendable () throws(QueryError) -> Value
    ) async throws(QueryError) -> Value {
        guard byteCount > options.argumentBytesAtOnce else { return try await hereOrApart(context, work) }
        return try await apart(parsing: byteCount, context, work)
    }

    /// Those of some documents that match a client's filter, however long or costly that is.
    func matching(
        _ filter: Document, _ collation: Collation? = nil, among documents: [Document], _ context: CommandContext
    ) async throws(QueryError) -> [Document] {
        guard !filter.isEmpty else { return documents }
        let now = clock.wallMilliseconds
        return try await hereOrApart(reading: filter.byteCount, context) { () throws(QueryError) in
            var environment = QueryContext(nowMilliseconds: now)
            environment.collation = collation
            let parsed = try Filter(parsing: filter, context: environment)
            var found: [Document] = []
            for document in documents where try parsed.matches(document) { found.append(document) }
            return found
        }
    }

    /// The same for a command of the node itself.
    package func matching(_ filter: Document, among documents: [Document]) async throws(QueryError) -> [Document] {
        try await matching(filter, among: documents, ownStep)
    }

    /// ``apart(_:_:)`` for a command of the node itself, which has a command's usual time unless it has a limit.
    package func apart<Value: Sendable>(
        until limit: UInt64? = nil, _ work: @escaping @Sendable () throws(QueryError) -> Value
    ) async throws(QueryError) -> Value {
        try await apart(limit.map { CommandContext(deadline: $0, limit: $0) } ?? ownStep, work)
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

    /// The groups that can hold documents which match a filter, as ``Targeting`` finds them.
    func targets(
        for filter: Document, in descriptor: CollectionDescriptor, _ collation: Collation?, _ context: CommandContext
    ) async throws(QueryError) -> Targets {
        guard filter.byteCount > options.argumentBytesAtOnce else {
            return try Targeting.targets(for: filter, in: descriptor, collation)
        }
        return try await apart(parsing: filter.byteCount, context) { () throws(QueryError) in
            try Targeting.targets(for: filter, in: descriptor, collation)
        }
    }

    /// One question for each target. To make them copies the query several times, so another thread does that for one
    /// of many bytes.
    func questions(
        _ operation: GroupOperation, to targets: Targets, of descriptor: CollectionDescriptor, copying byteCount: Int,
        _ body: @escaping @Sendable () -> Document
    ) async -> [Question] {
        await copying(byteCount) { targets.questions(operation, body(), of: descriptor) }
    }

    /// The same for a query that needs nothing added.
    func questions(
        _ operation: GroupOperation, _ query: FindBody, to targets: Targets, of descriptor: CollectionDescriptor
    ) async -> [Question] {
        await questions(operation, to: targets, of: descriptor, copying: query.filter.byteCount) { query.document }
    }

    /// The one chunk that can hold what a filter means: the collection's only one, or that of the `_id` that it names.
    ///
    /// - Parameter given: the statement's collation.
    func owner(
        for filter: Document, _ given: Document?, in descriptor: CollectionDescriptor, _ context: CommandContext
    ) async throws(QueryError) -> ChunkReference? {
        if let sole = descriptor.soleOwner { return sole }
        let collation = try descriptor.collation(asGiven: given)
        guard filter.byteCount > options.argumentBytesAtOnce else {
            return try Targeting.id(in: filter, collation).map { Targeting.owner(of: $0, in: descriptor) }
        }
        return try await apart(parsing: filter.byteCount, context) { () throws(QueryError) in
            try Targeting.id(in: filter, collation).map { Targeting.owner(of: $0, in: descriptor) }
        }
    }
}

extension Router {
    static let interrupted = QueryError(.interrupted, "operation was interrupted")

    /// Lets others have the loop when this command has had it for long: sockets and timers too, which a task that only
    /// yields would keep waiting.
    ///
    /// - Throws: when the command is cancelled.
    func makeWay(since begin: inout UInt64) async throws(QueryError) {
        if Task.isCancelled { throw Router.interrupted }
        let now = clock.nanoseconds
        guard now &- begin > options.turnNanoseconds else { return }
        await clock.waitForOthers()
        begin = clock.nanoseconds
        if Task.isCancelled { throw Router.interrupted }
    }
}

extension [Document] {
    var byteCount: Int { reduce(0) { $0 + $1.byteCount } }
}
