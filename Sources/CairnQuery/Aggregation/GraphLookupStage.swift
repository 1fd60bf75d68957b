import CairnBSON

/// A compiled `$graphLookup`.
struct GraphLookupSpecification: Sendable {
    let collection: String
    let output: FieldPath
    let startWith: ExpressionProgram
    let connectFrom: FieldPath
    let connectTo: FieldPath
    let maxDepth: Int?
    let depthField: FieldPath?
    /// What documents on the way have to match as well.
    let restriction: Document?
}

/// `$graphLookup`: everything that can be reached from a document by following a field of another collection.
///
/// Searches of several input documents go forward together, level by level: one question asks for all the values that any
/// of them has arrived at and that nobody asked for before. What came stays at hand, so that paths that meet cost nothing
/// twice; each search then walks over what is there.
///
/// - Invariant: what is kept of the other collection never exceeds the memory of a stage. Where the searches of several
///   documents together need more, they are made one by one; one that does so alone ends in error 40099.
final class GraphLookupRunner: StageRunner {
    private static let batchMax = 64
    /// Bytes of values in one question.
    private static let questionBytesMax = 1 << 20

    private let specification: GraphLookupSpecification
    private let upstream: StageRunner
    private let context: QueryContext

    private var batch: [Document] = []
    private var starts: [[Value]] = []
    private var position = 0
    private var isFilled = false
    /// How many documents of the batch, from `position` on, have all that their searches need at hand.
    private var prepared = 0
    private var size = GraphLookupRunner.batchMax
    private var isUpstreamDone = false

    private var found: FoundDocuments
    private let share: MemoryShare
    private var sweep: Sweep?
    private var request: ForeignRequest?
    private var asked: [Int] = []

    /// The searches of several documents on their way through the levels. Values are known by their numbers.
    private struct Sweep {
        var frontier: [Int]
        var seen: Set<Int>
        var depth = 0
        let width: Int
    }

    init(_ specification: GraphLookupSpecification, _ upstream: StageRunner, _ context: QueryContext) {
        self.specification = specification
        self.upstream = upstream
        self.context = context
        found = FoundDocuments(context.collation)
        share = MemoryShare(context.memory)
    }

    override func poll() throws(QueryError) -> PipelinePoll {
        while true {
            if prepared > 0 {
                defer {
                    position += 1
                    prepared -= 1
                }
                return .document(try searched(batch[position], from: starts[position]))
            }
            if isFilled, position < batch.count {
                if let waiting = try prepare() { return waiting }
                continue
            }
            if let waiting = try fill() { return waiting }
            if batch.isEmpty { return .finished }
        }
    }

    /// Takes a batch of documents from upstream; nil when it is there, and empty at the end.
    private func fill() throws(QueryError) -> PipelinePoll? {
        if isFilled {
            batch.removeAll(keepingCapacity: true)
            starts.removeAll(keepingCapacity: true)
            position = 0
            isFilled = false
        }
        while !isUpstreamDone, batch.count < Self.batchMax {
            let polled = try upstream.poll()
            switch polled {
            case .document(let document):
                batch.append(document)
                starts.append(try startValues(of: document))
            case .finished: isUpstreamDone = true
            default: return polled
            }
        }
        isFilled = true
        return nil
    }

    private func startValues(of document: Document) throws(QueryError) -> [Value] {
        let start = try specification.startWith.evaluate(document)
        try WorkMeter.pass(over: start)
        return switch start {
        case nil, .undefined?: []
        case .array(let array)?: array.filter { $0 != .undefined }
        case let value?: [value]
        }
    }

    // MARK: Getting what searches need

    /// Makes some documents of the batch ready; nil when they are.
    private func prepare() throws(QueryError) -> PipelinePoll? {
        var current: Sweep
        if let sweep {
            current = sweep
        } else {
            // Everything kept is a cache between two sweeps.
            if found.byteCount > context.memoryBytesMax / 2 { found = FoundDocuments(context.collation) }
            let width = min(size, batch.count - position)
            let values = starts[position..<position + width].joined().map { found.number(of: $0) }
            var seen: Set<Int> = []
            let frontier = values.filter { seen.insert($0).inserted }
            current = Sweep(frontier: frontier, seen: seen, width: width)
        }
        while !current.frontier.isEmpty, current.depth <= specification.maxDepth ?? .max {
            sweep = current
            if let waiting = try ask(for: current.frontier) {
                guard case .finished = waiting else { return waiting }
                // Too much for several documents at once.
                sweep = nil
                size = 1
                return nil
            }
            var next: [Int] = []
            for value in current.frontier {
                try WorkMeter.count(2)
                for place in found.places(of: value) {
                    for value in found.outgoing[place] where current.seen.insert(value).inserted { next.append(value) }
                }
            }
            current.frontier = next
            current.depth += 1
        }
        sweep = nil
        prepared = current.width
        return nil
    }

    /// Asks for values until all are known. Nil when they are, `.finished` when memory is at its end and fewer documents
    /// would help.
    private func ask(for frontier: [Int]) throws(QueryError) -> PipelinePoll? {
        while true {
            if let pending = request {
                guard let documents = pending.result else { return .needsForeign(pending) }
                request = nil
                try WorkMeter.count(documents.count * 16 + asked.count * 4)
                found.add(documents, for: asked, specification)
                try share.hold(found.byteCount)
                if !pending.isComplete || found.byteCount > context.memoryBytesMax {
                    let isAlone = sweep?.width == 1 && size == 1
                    guard !isAlone else {
                        throw QueryError(
                            ErrorCode(40099),
                            "$graphLookup reached maximum memory consumption of \(context.memoryBytesMax) bytes")
                    }
                    found = FoundDocuments(context.collation)
                    return .finished
                }
            }
            asked = []
            var bytes = 0
            for value in frontier where !found.knows(value) {
                asked.append(value)
                bytes += MemorySize.of(found.values[value])
                if bytes > Self.questionBytesMax { break }
            }
            if asked.isEmpty { return nil }
            // A regular expression in $in would match as a pattern.
            let values = asked.map { found.values[$0] }.filter { if case .regex = $0 { false } else { true } }
            var filter = Document().appending(
                specification.connectTo.string, .document(["$in": .array(BSONArray(values))]))
            if let restriction = specification.restriction {
                filter = ["$and": [.document(filter), .document(restriction)]]
            }
            request = ForeignRequest(
                collection: specification.collection, pipeline: [["$match": .document(filter)]], context: context)
        }
    }

    override func rest(in store: any SpillStore) {
        guard request == nil, sweep == nil else { return }
        // It can be asked for again.
        prepared = 0
        found = FoundDocuments(context.collation)
        share.letGo()
    }

    // MARK: Searching

    private func searched(_ document: Document, from start: [Value]) throws(QueryError) -> Document {
        var visited: Set<Int> = []
        var frontier = start.map { found.number(of: $0) }
        var seen = Set(frontier)
        var depth = 0
        var result = ArrayBuilder()
        while !frontier.isEmpty, depth <= specification.maxDepth ?? .max {
            var next: [Int] = []
            for value in frontier {
                try WorkMeter.count(4)
                for place in found.places(of: value) where visited.insert(place).inserted {
                    var reached = found.documents[place]
                    if let field = specification.depthField {
                        reached = reached.setting(field, to: .int64(Int64(depth)))
                    }
                    result.append(reached)
                    try WorkMeter.count(bytes: reached.byteCount + found.outgoing[place].count * 128)
                    for value in found.outgoing[place] where seen.insert(value).inserted { next.append(value) }
                }
                guard result.byteCount + document.byteCount <= Pipeline.documentBytesMax else {
                    throw QueryError(
                        .bsonObjectTooLarge,
                        "the document that $graphLookup makes exceeds \(Pipeline.documentBytesMax) bytes")
                }
            }
            frontier = next
            depth += 1
        }
        return document.setting(specification.output, to: .array(result.finish()))
    }
}

/// The documents of the other collection that searches have come upon, and the values that lead to them, numbered.
private struct FoundDocuments {
    private(set) var documents: [Document] = []
    /// The values that each document leads on to.
    private(set) var outgoing: [[Int]] = []
    private(set) var values: [Value] = []
    private(set) var byteCount = 0
    private var ids = ValueTable(nil)
    private var numbers: ValueTable
    /// For each value the documents that have it; nil until it was asked for.
    private var placesByValue: [[Int]?] = []

    init(_ collation: Collation?) { numbers = ValueTable(collation) }

    mutating func number(of value: Value) -> Int {
        let (number, isNew) = numbers.insert(value)
        guard isNew else { return number }
        values.append(value)
        placesByValue.append(nil)
        byteCount += MemorySize.of(value) + 64
        return number
    }

    func knows(_ value: Int) -> Bool { placesByValue[value] != nil }

    func places(of value: Int) -> [Int] { placesByValue[value] ?? [] }

    /// Takes in the answer to a question about some values.
    mutating func add(_ answer: [Document], for asked: [Int], _ specification: GraphLookupSpecification) {
        let wanted = Set(asked)
        for value in asked { placesByValue[value] = [] }
        for document in answer {
            let (place, isNew) = ids.insert(document["_id"] ?? .null)
            if isNew {
                let onward = specification.connectFrom.allValues(in: document).filter { $0.type != .undefined }
                let numbered = onward.map { number(of: $0) }
                documents.append(document)
                outgoing.append(numbered)
                byteCount += document.byteCount + 192 + 8 * onward.count
            }
            // A field that is missing is not null here.
            for value in specification.connectTo.allValues(in: document, withArrays: true) {
                let number = number(of: value)
                guard wanted.contains(number), placesByValue[number]?.last != place else { continue }
                placesByValue[number]?.append(place)
                byteCount += 8
            }
        }
    }
}
