import CairnBSON
import CairnQuery

/// What a statement computes from one document and nothing else. Any thread can do it, and the result holds for as
/// long as the document has the same bytes.
struct DocumentWork: Sendable {
    enum Kind: Sendable { case match, change, upsert, validation, survey }

    struct Done: Sendable {
        let input: Document
        let result: Result<any Sendable, QueryError>
        let steps: Int
        /// Whether it failed for want of steps or memory.
        let isTooCostly: Bool
        /// How often it was done for this document, which others kept changing.
        let attempt: Int
    }

    let kind: Kind
    let input: Document
    var attempt = 1
    let compute: @Sendable () throws -> any Sendable

    /// - Throws: when nobody waits for the write any more.
    func run(
        _ options: GroupDatabaseOptions, _ interruption: Interruption, _ isOverdue: (@Sendable () -> Bool)?
    ) throws -> Done {
        let memory = MemoryAccount(bytesMax: .max, parent: options.queryMemory)
        let meter = WorkMeter(
            steps: options.writeStepsMax, memory: memory, interruption: interruption, isOverdue: isOverdue)
        var steps = 0
        let result: Result<any Sendable, QueryError> = try meter.run { () throws in
            defer { steps = options.writeStepsMax - meter.stepsLeft }
            do { return .success(try compute()) } catch let error as QueryError { return .failure(error) }
        }
        if meter.end != .steps { try meter.checkEnd() }
        let refusal = meter.error ?? (memory.hasRefused ? Self.outOfMemory : nil)
        return Done(
            input: input, result: refusal.map { .failure($0) } ?? result, steps: steps, isTooCostly: refusal != nil,
            attempt: attempt)
    }

    static let outOfMemory = QueryError(
        .exceededMemoryLimit, "the write needs more memory than the queries of this node leave")
}

extension Evaluator {
    /// Computes something from a document: here if that is soon done, else by the result of another thread.
    ///
    /// - Parameter statement: its place in the request; nil when it cannot be put aside.
    /// - Throws: what `compute` throws; ``Unprepared`` when another thread has to do it first.
    @inline(__always)
    func work<Output: Sendable>(
        _ kind: DocumentWork.Kind, on input: Document, of statement: Int?,
        _ compute: @escaping @Sendable () throws -> Output
    ) throws -> Output {
        guard isBounded, let statement else { return try compute() }
        var attempt = 1
        if let done = prepared?.done[statement]?[kind] {
            if done.input.bytes == input.bytes, let output = try done.result.get() as? Output { return output }
            if done.input["_id"] == input["_id"] { attempt = done.attempt + 1 }
        }
        // A statement that may not read the disk has few steps as a whole. One whose document keeps changing would
        // never end elsewhere.
        guard limit.mayUseDisk, attempt <= WritePreparation.roundsMax else { return try compute() }
        // A larger document gets more steps, for the copy that every write makes of it.
        let allowed = options.stepsOfDocumentAtOnce + input.byteCount / 32
        let meter = WorkMeter(steps: allowed)
        let (result, steps) = meter.run { (Result { try compute() }, allowed - meter.stepsLeft) }
        guard !meter.isSpent else {
            let work = DocumentWork(kind: kind, input: input, attempt: attempt) { try compute() }
            throw Unprepared(statement: statement, after: nil, work: work)
        }
        try WorkMeter.count(steps)
        return try result.get()
    }
}
