import CairnBSON
import CairnStorage

// What a node asks of itself has no statements. Its blocks are fetched all the same, or the loop would wait for each.
extension WritePreparation {
    func readSessionRecords() throws {
        let cursor = try Evaluator.sessionRecords(for: request, in: ReadView(engine: engine, version: nil))
        var count = 0
        while count < Evaluator.expiredAtOnce, try cursor.next() { count += 1 }
    }

    func readForIndexBuild(of collection: CollectionState) throws {
        guard let number = request.body["index"]?.int64Exactly.flatMap({ UInt16(exactly: $0) }),
            let index = collection.index(IndexID(number))
        else { return }
        let view = ReadView(engine: engine, version: nil)
        let step = try IndexBuildStep(request, of: collection, in: view)
        var count = 0
        for record in step.records where count < step.entriesMax {
            let (entries, _) = try index.entries(
                of: record.document, record: record.key, bytesMax: options.indexEntryBytesMax)
            for entry in entries {
                _ = try view.get(entry.key[...])
                guard index.descriptor.isUnique else { continue }
                _ = try view.isEmpty(prefix: Array(index.uniquePart(of: entry.key, record: record.key)))
            }
            count += entries.count
        }
    }
}
