import CairnBSON
import CairnQuery

/// What a statement computes from one document, or from what that is before and after. Any thread can do it, and the
/// result holds for as long as they have the same bytes.
struct DocumentWork: Sendable {
    enum Kind: Sendable {
        case match, change, upsert, validation, survey, entries, uniqueness, duplicate, evictions, record, compression
        case image, projection, filter, sort, fetch, key, descriptor, order
    }

    struct Done: Sendable {
        let input: Document
        var former: Document?
        let result: Result<any Sendable, QueryError>
        var steps = 0
        /// Whether it failed for want of steps or memory.
        var isTooCostly = false
        /// How often it was done for this document, which others kept changing.
        var attempt = 1
    }

    let kind: Kind
    let input: Document
    var former: Document?
    var attempt = 1
    let compute: @Sendable () throws -> any Sendable

    /// - Throws: when nobody waits for the write any more.
    func run(
        _ options: GroupDatabaseOptions, _ interruption: Interruption, _ isOverdue: (@Sendable () -> Bool)?
    ) throws -> Done {
        let memory = MemoryAccount(bytesMax: .max, parent: options.queryMemory)
        let meter = WorkMeter(memory: memory, interruption: interruption, isOverdue: isOverdue)
        var steps = 0
        let result: Result<any Sendable, QueryError> = try meter.run { () throws in
            meter.limit(to: options.writeStepsMax)
            defer { steps = options.writeStepsMax - meter.stepsLeft }
            do { return .success(try compute()) } catch let error as QueryError { return .failure(error) }
        }
        if meter.end != .steps { try meter.checkEnd() }
        let refusal = meter.error ?? (memory.hasRefused ? Self.outOfMemory : nil)
        return Done(
            input: input, former: former, result: refusal.map { .failure($0) } ?? result, steps: steps,
            isTooCostly: refusal != nil,
            attempt: attempt)
    }

    static let outOfMemory = QueryError(
        .exceededMemoryLimit, "the write needs more memory than the queries of this node leave")
}

/// Mostly the bytes are the very same, and megabytes need not be compared.
func isSame(_ left: Document?, _ right: Document?) -> Bool {
    guard let left, let right else { return left == nil && right == nil }
    let (one, other) = (left.bytes, right.bytes)
    if one.span.isIdentical(to: other.span) { return true }
    return left == right
}

extension Evaluator {
    /// Computes something from a document: here if that is soon done, else by the result of another thread.
    ///
    /// - Parameters:
    ///   - former: the document that `input` replaces, if the result depends on it.
    ///   - statement: its place in the request; nil when it cannot be put aside.
    ///   - isLong: whether it is known not to be soon done.
    ///   - holds: whether a result is still right, if it depends on more than those documents.
    /// - Throws: what `compute` throws; ``Unprepared`` when another thread has to do it first.
    @inline(__always)
    func work<Output: Sendable>(
        _ kind: DocumentWork.Kind, on input: Document, replacing former: Document? = nil, of statement: Int?,
        isLong: Bool = false, _ compute: @escaping @Sendable () throws -> Output,
        holds: (Output) -> Bool = { _ in true }
    ) throws -> Output {
        guard isBounded, let statement else { return try compute() }
        if kind == .change, transaction == nil, let id = contested, input["_id"] == id {
            try requireRoom()
            contested = nil
        }
        var attempt = 1
        if let done = prepared?.done[statement]?[kind] {
            if isSame(done.input, input), isSame(done.former, former), let output = try done.result.get() as? Output,
                holds(output)
            {
                return output
            }
            if done.input["_id"] == input["_id"] { attempt = done.attempt + 1 }
        }
        let isContested = kind == .change && attempt >= WritePreparation.roundsMax - 1
        func elsewhere() throws -> Unprepared {
            if isContested {
                try requireRoom()
                contested = input["_id"]?.compacted()
            }
            let work = DocumentWork(kind: kind, input: input, former: former, attempt: attempt) { try compute() }
            return Unprepared(statement: statement, after: nil, work: work)
        }
        if isLong || isContested, attempt <= WritePreparation.roundsMax { throw try elsewhere() }
        // A statement that may not read the disk has few steps as a whole. One whose document keeps changing would
        // never end elsewhere.
        guard limit.mayUseDisk, attempt <= WritePreparation.roundsMax else { return try compute() }
        // A larger document gets more steps, for the copy that every write makes of it.
        let allowed = options.stepsOfDocumentAtOnce + input.byteCount / 32
        let meter = WorkMeter(steps: allowed)
        let (result, steps) = meter.run { (Result { try compute() }, allowed - meter.stepsLeft) }
        guard !meter.isSpent else { throw try elsewhere() }
        try WorkMeter.count(steps)
        return try result.get()
    }
}
