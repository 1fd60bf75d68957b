import CairnBSON
import CairnProtocol
import CairnQuery
import CairnStorage

extension Query {
    func find() throws -> QueryResult {
        let arguments = try FindArguments(request.body)
        if let place = ReadBody(request.body).tail { return .reply(try tail(arguments, place)) }
        let plan = try QueryPlan(arguments, of: self)
        noteUse(of: plan.selection.plan)
        if arguments.batchSize != 0 { try plan.prepare() }
        return try firstBatch(
            of: plan.documents(), batchSize: arguments.batchSize, isSingleBatch: arguments.singleBatch,
            isRanked: arguments.isRanked,
            // A merge is sent keys beside documents.
            documentBytesMax: Pipeline.answerBytesMax + (arguments.keepsDocuments ? options.indexEntryBytesMax : 0))
    }

    /// Reads the first batch, and makes a cursor if there is more.
    func firstBatch(
        of stream: sending any DocumentStream, batchSize: Int?, isSingleBatch: Bool = false, isRanked: Bool = false,
        documentBytesMax: Int = Pipeline.answerBytesMax
    ) throws -> QueryResult {
        let cursor = OpenCursor(
            collection: collection.id, version: seen, bytesMax: options.replyBytesMax, isLong: isLong,
            queryLength: request.body.byteCount, interruption: interruption, memory: options.queryMemory,
            spill: options.spill, documentBytesMax: documentBytesMax + (isRanked ? options.indexEntryBytesMax : 0),
            stream: isRanked ? RankedStream(stream) : stream)
        let (documents, isExhausted) = try cursor.batch(count: batchSize ?? options.firstBatchDocuments)
        if isExhausted || isSingleBatch { return .firstBatch(documents, nil, version: cursor.version) }
        // Where others wait nothing is written.
        guard try cursor.rest(mayWrite: documentsMax == nil) else { throw ReadLimit.Reached() }
        if documentsMax != nil { cursor.liftLimit() }
        return .firstBatch(documents, cursor, version: cursor.version)
    }
}
