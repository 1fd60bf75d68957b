import CairnBSON

/// One compiled stage.
indirect enum Stage: Sendable {
    case match(Filter)
    case transform(DocumentTransform)
    case unwind(UnwindSpecification)
    /// Fields and `$$CURRENT` are those of the level at hand; `$$ROOT`, in the slot, stays the whole document.
    case redact(ExpressionProgram, rootSlot: Int)
    case group(GroupSpecification)
    /// `limit`: how many documents at most anyone will ask for, when that is known.
    case sort(SortSpecification, limit: Int?)
    case limit(Int)
    case skip(Int)
    case sample(Int)
    case bucketAuto(BucketAutoSpecification)
    case facet([(name: BSONString, pipeline: Pipeline)])
    case lookup(LookupSpecification)
    case countEqual
    case densify(DensifySpecification)
    case windowFields(WindowFieldsSpecification)
    case graphLookup(GraphLookupSpecification)
    /// `given`: the stages as the client wrote them, which is what the other collection is asked.
    case unionWith(collection: String?, pipeline: Pipeline, given: [Document])
    case documents(ExpressionProgram)
    /// Only while a pipeline is parsed: it becomes ``Pipeline/output``.
    case output(PipelineOutput)
    /// Only while a pipeline is parsed: it becomes ``Pipeline/report``.
    case report(PipelineReport)

    var needsForeignDocuments: Bool {
        switch self {
        case .lookup, .graphLookup: true
        case .unionWith(let collection, let pipeline, _): collection != nil || pipeline.needsForeignDocuments
        case .facet(let facets): facets.contains { $0.pipeline.needsForeignDocuments }
        default: false
        }
    }

    var foreignCollections: Set<BSONString> {
        switch self {
        case .lookup(let lookup): lookup.foreignCollections
        case .graphLookup(let search): [BSONString(search.collection)]
        case .unionWith(let collection, let pipeline, _):
            pipeline.foreignCollections.union(collection.map { [BSONString($0)] } ?? [])
        case .facet(let facets): facets.reduce(into: []) { $0.formUnion($1.pipeline.foreignCollections) }
        default: []
        }
    }

    /// Whether nothing comes out before everything went in.
    var drainsInput: Bool {
        switch self {
        case .group, .sort, .sample, .bucketAuto, .windowFields: true
        default: false
        }
    }

    /// Whether its work grows with the fields that its documents carry along.
    var copiesDocuments: Bool {
        switch self {
        case .sort(_, limit: nil), .windowFields, .bucketAuto, .unwind: true
        default: false
        }
    }

    func makeRunner(upstream: StageRunner, context: QueryContext, index: Int) -> StageRunner {
        switch self {
        case .match(let filter): MatchRunner(filter, upstream)
        case .transform(let transform): TransformRunner(transform, upstream)
        case .unwind(let unwind): UnwindRunner(unwind, upstream, context)
        case .redact(let expression, let slot): RedactRunner(expression, rootSlot: slot, upstream)
        case .group(let group): GroupRunner(group, upstream, context)
        case .sort(let order, let limit): SortRunner(order, limit: limit, upstream, context)
        case .limit(let count): LimitRunner(count, upstream)
        case .skip(let count): SkipRunner(count, upstream)
        case .sample(let count): SampleRunner(count, seed: context.randomSeed &+ UInt64(index), upstream, context)
        case .bucketAuto(let buckets): BucketAutoRunner(buckets, upstream, context)
        case .facet(let facets): FacetRunner(facets, upstream, context)
        case .lookup(let lookup): LookupRunner(lookup, upstream, context)
        case .countEqual: EqualDocumentsRunner(upstream)
        case .densify(let densify): DensifyRunner(densify, upstream, context)
        case .windowFields(let fields): WindowRunner(fields, upstream, context)
        case .graphLookup(let search): GraphLookupRunner(search, upstream, context)
        case .unionWith(let collection, let pipeline, let given): UnionRunner(collection, pipeline, given, upstream)
        case .documents(let expression): DocumentsRunner(expression)
        case .output, .report: preconditionFailure("outputs and reports are no steps of a pipeline")
        }
    }
}

/// What asking a running stage for a document gives.
public enum PipelinePoll {
    case document(Document)
    /// The stage waits for documents of the collection that the pipeline runs over.
    case needsInput
    /// The stage waits for documents of another collection.
    case needsForeign(ForeignRequest)
    case finished
}

/// Documents that have one of several values in a field, and nothing else about them. Only those with the same value have to be in order.
public struct ForeignEquality {
    public let field: String
    public let values: [Value]

    /// - Returns: nil for a path into documents, where one document may be found under several values.
    init?(_ path: FieldPath, _ values: [Value]) {
        guard path.components.count == 1 else { return nil }
        field = path.string
        self.values = values
    }

    /// A pipeline that finds the documents with some of the values.
    public static func pipeline(_ field: String, in values: [Value]) -> [Document] {
        func match(_ name: String, _ operand: Value) -> Value {
            .document(Document().appending(field, .document(Document().appending(name, operand))))
        }
        // In a list, a regular expression is a pattern, and a document may be taken for an operator.
        func isSpecial(_ value: Value) -> Bool {
            value.type == .regex || value.asDocument?.first?.name.hasPrefix("$") == true
        }
        let expressions = values.filter(isSpecial)
        guard !expressions.isEmpty else { return [["$match": match("$in", .array(BSONArray(values)))]] }
        let others = values.filter { !isSpecial($0) }
        let conditions = [match("$in", .array(BSONArray(others)))] + expressions.map { match("$eq", $0) }
        return [["$match": ["$or": .array(BSONArray(conditions))]]]
    }

    /// The value under which a document is found; nil when there may be several.
    public func value(of document: Document) -> Value? {
        switch document[field] {
        case .array?: nil
        case let value?: value.isNullish ? .null : value
        case nil: .null
        }
    }
}

/// A question that a stage asks about another collection; whoever runs the pipeline answers with
/// ``fulfil(_:isComplete:)``.
public final class ForeignRequest {
    public let collection: String
    /// What to run there; parses as a client's pipeline.
    public let pipeline: [Document]
    /// The values of the variables that the pipeline may name.
    public let variables: Document
    /// How strings are compared there, if not by their bytes.
    public let collation: Document?
    /// Set where it asks for no more than the documents with certain values of a field.
    public let equality: ForeignEquality?
    /// Whether the stage takes the answer in pieces and asks again for the next.
    public let takesPieces: Bool
    /// What an answer may come to that is given at once. Where there is more the stage can do with less, or knows what
    /// to say.
    public let bytesMax: Int
    /// The field whose values the pipeline begins by looking for, where the stage could do with all documents instead.
    public internal(set) var keyField: String?
    /// Set with the answer, when no index has led to those values.
    public var wasScan = false
    /// Where the next piece of the answer comes from, for who gives it.
    public var source: AnyObject?
    private(set) var result: [Document]?
    private(set) var isComplete = false

    init(
        collection: String, pipeline: [Document], equality: ForeignEquality? = nil, context: QueryContext,
        takesPieces: Bool = false, bytesMax: Int? = nil
    ) {
        self.bytesMax = bytesMax ?? context.memoryBytesMax
        self.collection = collection
        self.pipeline = pipeline
        self.equality = equality
        self.takesPieces = takesPieces
        collation = context.collation?.document
        var variables = DocumentBuilder()
        var names: Set<BSONString> = []
        // The binding that was made last hides the others of its name.
        for (name, value) in context.variables.reversed() where names.insert(BSONString(name)).inserted {
            variables.append(name, value)
        }
        self.variables = variables.finish()
    }

    /// Answers.
    ///
    /// - Parameter isComplete: False where ``takesPieces`` is true and there may be more to come; and else, with no
    ///   documents, to say that they are more than ``bytesMax``.
    public func fulfil(_ documents: [Document], isComplete: Bool = true) {
        result = documents
        self.isComplete = isComplete
    }

    /// Takes the piece that came, so that the question is open again.
    func takePiece() -> [Document]? {
        defer { result = nil }
        return result
    }
}

/// A running stage: it pulls from the one before it.
class StageRunner {
    func poll() throws(QueryError) -> PipelinePoll { .finished }

    /// How often it went to the disk; nil for a stage that never does.
    var spillCount: Int? { nil }

    /// Puts what it holds where it takes no memory, as far as it can, until it is polled again.
    ///
    /// - Throws: only where nothing more can come of it. What finds no room in `store` stays in memory.
    func rest(in store: any SpillStore) throws(QueryError) {}

    /// What a blocking stage that has used up its memory answers.
    static func memoryExceeded(_ name: String, _ limit: Int) -> QueryError {
        QueryError(
            .queryExceededMemoryLimitNoDiskUseAllowed,
            "Exceeded memory limit for \(name), but didn't allow external spilling; pass allowDiskUse:true to opt in")
    }
}

/// Runs a pipeline over documents that are fed to it.
///
/// Not `Sendable`: it lives on one event loop, or in one task. Without stages that need other collections it never
/// waits for anything but input.
public final class PipelineExecutor {
    private let input: InputRunner
    private let last: StageRunner
    private var measured: [MeasuredRunner] = []
    /// All stages that others have not let go of.
    private var runners: [WeakRunner] = []
    private let memory: MemoryAccount?
    private let remains: Remains?

    private struct WeakRunner {
        weak var runner: StageRunner?
    }

    private let rankOfInput: (() -> [UInt8])?
    private weak var rankedSort: SortRunner?

    init(_ pipeline: Pipeline, isMeasured: Bool = false, rankOfInput: (() -> [UInt8])? = nil) {
        self.rankOfInput = rankOfInput
        let rankedPlace = rankOfInput == nil ? nil : pipeline.rankedSort?.place
        input = InputRunner()
        memory = pipeline.context.memory
        remains = pipeline.remains
        var runner: StageRunner = input
        let firstCopying = pipeline.steps.firstIndex(where: \.stage.copiesDocuments)
        for (index, step) in pipeline.steps.enumerated() {
            if case .unwind(let unwind) = step.stage, (runner as? LookupRunner)?.absorb(unwind) == true { continue }
            if index == firstCopying, let needs = FieldNeeds.of(pipeline.steps[index...]) {
                // Sorts break ties by `_id`.
                runner = NarrowingRunner(to: needs.names + ["_id"], runner)
            }
            runner = step.stage.makeRunner(upstream: runner, context: pipeline.context, index: index)
            runners.append(WeakRunner(runner: runner))
            if index == rankedPlace, let sort = runner as? SortRunner {
                sort.rankOfInput = rankOfInput
                rankedSort = sort
            }
            guard isMeasured else { continue }
            let counter = MeasuredRunner(runner, source: step.source)
            measured.append(counter)
            runner = counter
        }
        last = runner
    }

    /// What each stage did up to now; empty unless the executor was made to measure.
    public var reports: [StageReport] { measured.map(\.report) }

    /// The rank of the last result, if no stage but its ``Pipeline/rankedSort`` holds more than one document.
    public var rank: [UInt8] { rankedSort?.rank ?? rankOfInput?() ?? [] }

    /// Gives documents of the collection.
    public func feed(_ documents: [Document]) { input.feed(documents) }

    public func feed(_ document: Document) { input.feed(document) }

    /// Has the first `$group` take some documents at once, when the pipeline has asked for input.
    ///
    /// - Precondition: a ``ColumnPlan`` for the pipeline has made the batch.
    package func take(_ batch: ColumnBatch) throws(QueryError) {
        guard let group = runners.lazy.compactMap({ $0.runner as? GroupRunner }).first else {
            preconditionFailure("no plan gives batches to this pipeline")
        }
        for stage in measured.prefix(while: { $0.runner !== group }) { stage.isByColumns = true }
        if let unwinding = batch.unwinding { return try unwinding.forEachBatch(of: batch, group.take) }
        guard let paths = batch.weighted else { return try group.take(batch) }
        let classes = try batch.classes(by: paths)
        defer { group.weight = 1 }
        for (row, count) in classes.members {
            group.weight = count
            input.feed(try classes.document(row))
            _ = try group.poll()
        }
    }

    /// Says that there are no more.
    public func finishInput() { input.finish() }

    /// The next document, or what is missing for it.
    public func poll() throws(QueryError) -> PipelinePoll { try last.poll() }

    /// The next document of a pipeline that needs no other collections, pulling from `source` (nil is its end).
    public func next(
        from source: () throws(QueryError) -> Document?
    ) throws(QueryError) -> Document? {
        while true {
            switch try last.poll() {
            case .document(let document): return document
            case .finished: return nil
            case .needsInput:
                if let document = try source() { input.feed(document) } else { input.finish() }
            case .needsForeign(let request):
                throw QueryError(
                    .illegalOperation, "this part of a pipeline cannot read the collection '\(request.collection)'")
            }
        }
    }

    /// What the stages have taken of the query's ``QueryContext/memory``.
    public var heldBytes: Int { memory?.heldBytes ?? 0 }

    /// Puts what the stages hold where it takes no memory, until more is asked for. It takes as long as writing it
    /// does.
    ///
    /// - Throws: only where nothing more can come of the pipeline. What finds no room in `store` stays in memory.
    public func rest(in store: any SpillStore) throws(QueryError) {
        input.rest(in: store)
        for runner in runners { try runner.runner?.rest(in: store) }
    }

    /// Runs to the end over documents that are all there.
    public func run(_ documents: some Sequence<Document>) throws(QueryError) -> [Document] {
        var iterator = documents.makeIterator()
        var results: [Document] = []
        while let document = try next(from: { () throws(QueryError) in iterator.next() }) { results.append(document) }
        return results
    }

    /// The next document, waiting for input and other collections as needed. It stays on the caller's executor.
    public func next(
        source: any DocumentSource, foreign: any ForeignDocuments
    ) async throws(QueryError) -> Document? {
        while true {
            switch try last.poll() {
            case .document(let document): return document
            case .finished: return nil
            case .needsInput:
                if let batch = try await source.nextBatch() { input.feed(batch) } else { input.finish() }
            case .needsForeign(let request):
                request.fulfil(try await foreign.documents(for: request))
            }
        }
    }
}

/// Where a pipeline's input comes from when it has to be waited for.
public protocol DocumentSource: AnyObject {
    /// Some more documents (perhaps none yet), or nil at the end.
    func nextBatch() async throws(QueryError) -> [Document]?
}

/// The other collections of the database, for `$lookup`, `$graphLookup` and `$unionWith`.
public protocol ForeignDocuments: AnyObject {
    /// Everything that the request's pipeline gives over its collection.
    func documents(for request: ForeignRequest) async throws(QueryError) -> [Document]
}

/// The bottom of the chain: a queue of fed documents.
final class InputRunner: StageRunner {
    private var queue: [Document] = []
    private var position = 0
    private var isFinished = false
    /// What comes after the queue, outside of memory.
    private var laidDown: LaidDownDocuments?

    func feed(_ document: Document) {
        compact()
        queue.append(document)
    }

    func feed(_ documents: [Document]) {
        compact()
        if queue.isEmpty { queue = documents } else { queue += documents }
    }

    private func compact() {
        if position == queue.count && position > 0 {
            queue.removeAll(keepingCapacity: true)
            position = 0
        }
    }

    func finish() { isFinished = true }

    /// What was fed and not taken yet, at once; nil when that is nothing.
    func takeAll() throws(QueryError) -> ArraySlice<Document>? {
        guard try hasMore() else { return nil }
        let rest = queue[position...]
        queue = []
        position = 0
        return rest
    }

    override func poll() throws(QueryError) -> PipelinePoll {
        guard try hasMore() else { return isFinished ? .finished : .needsInput }
        try WorkMeter.count(4)
        position += 1
        return .document(queue[position - 1])
    }

    @inline(__always)
    private func hasMore() throws(QueryError) -> Bool {
        if position < queue.count { return true }
        return laidDown == nil ? false : try fetch()
    }

    private func fetch() throws(QueryError) -> Bool {
        queue = try laidDown?.takePiece() ?? []
        position = 0
        if queue.isEmpty { laidDown = nil }
        return !queue.isEmpty
    }

    override func rest(in store: any SpillStore) {
        laidDown?.rest()
        // A piece that was read back is not written a second time.
        guard laidDown == nil, position < queue.count else { return }
        guard let laidDown = LaidDownDocuments(queue[position...], in: store) else { return }
        self.laidDown = laidDown
        queue = []
        position = 0
    }
}
