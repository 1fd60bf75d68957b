import CairnBSON
import CairnQuery

/// A pipeline over the documents that a plan brings.
final class AggregateStream: DocumentStream {
    private let source: any DocumentStream
    private let executor: PipelineExecutor
    private let joined: JoinedCollections?
    private var hasLimit = true
    /// Whether all that the source has is asked for in any case, and nothing of it but the documents.
    private let takesBatches: Bool

    /// Documents, and their bytes, that the pipeline is given at once.
    private static let batchMax = 128
    private static let batchBytesMax = 1 << 20

    /// - Parameter isRanked: whether somebody will ask for the ranks of its results.
    init(
        source: any DocumentStream, pipeline: Pipeline, joined: JoinedCollections? = nil, isMeasured: Bool = false,
        isRanked: Bool = false
    ) {
        self.source = source
        self.joined = joined
        let sort = pipeline.rankedSort?.order
        let needsRanks = isRanked || sort != nil
        executor = pipeline.makeExecutor(
            isMeasured: isMeasured, rankOfInput: needsRanks ? { source.rank(before: sort) } : nil)
        takesBatches = pipeline.drainsInput && !needsRanks
    }

    func rank(before _: SortSpecification?) -> [UInt8] { executor.rank }

    /// What each stage did up to now, of a stream that measures.
    var reports: [StageReport] { executor.reports }

    func next() throws -> Document? {
        while true {
            switch try executor.poll() {
            case .document(let document): return document
            case .finished: return nil
            case .needsInput:
                try feed()
            case .needsForeign(let request):
                guard let joined else {
                    throw QueryError(
                        .illegalOperation,
                        "this part of a pipeline cannot read the collection '\(request.collection)'")
                }
                try joined.answer(request, hasLimit: hasLimit)
            }
        }
    }

    /// Has a pipeline that drains its input take what its source has at present. The source may get more afterwards.
    func takeAhead() throws {
        while let document = try source.next() {
            executor.feed(document)
            guard case .needsInput = try executor.poll() else {
                preconditionFailure("a stage answered before its input ended")
            }
        }
    }

    /// Gives the pipeline its next document, or several where none of them is read in vain.
    private func feed() throws {
        if let batch = try source.nextBatch() { return try executor.take(batch) }
        guard let first = try source.next() else { return executor.finishInput() }
        guard takesBatches else { return executor.feed(first) }
        var documents: [Document] = []
        documents.reserveCapacity(Self.batchMax)
        documents.append(first)
        var bytes = first.byteCount
        while documents.count < Self.batchMax, bytes < Self.batchBytesMax {
            let before = documents.count
            try source.takeFound(Self.batchMax - before, to: &documents)
            if documents.count == before {
                guard let next = try source.next() else { break }
                documents.append(next)
            }
            for place in before..<documents.count { bytes += documents[place].byteCount }
        }
        executor.feed(documents)
    }

    var heldBytes: Int { executor.heldBytes + source.heldBytes }

    func rest(in store: any SpillStore) throws {
        try executor.rest(in: store)
        try source.rest(in: store)
    }

    func liftLimit() {
        hasLimit = false
        source.liftLimit()
    }
}
