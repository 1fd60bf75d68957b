import CairnBSON
import CairnProtocol
import CairnStorage

// What a node asks of itself has no statements. Its blocks are fetched all the same, or the loop would wait for each.
extension WritePreparation {
    /// Errors are left to the evaluation, which meets them again and reports them.
    ///
    /// - Returns: whether the request is such work.
    func readForUpkeep(_ prepared: inout PreparedWrite) -> Bool {
        switch (request.operation, collection) {
        case (.expireSessions, _): prepared.oldSessions = try? findOldSessions()
        case (.buildIndex, let collection?):
            if case .wanted? = known.indexRun { prepared.indexRun = .made(nil) }
            try? readForIndexBuild(of: collection, &prepared)
        case (.expireDocuments, let collection?):
            prepared.expired = try? Expiry(request, in: collection)?.records(
                ReadView(engine: engine, version: nil), bytesMax: options.proposalBytesMax)
        case (.adopt, let collection?):
            for key in request.documents[(known.run?.next ?? 0)...].compactMap({ $0["k"]?.asBinary }) {
                _ = try? ReadView(engine: engine, version: nil).record(under: collection.idKey(ofCopied: key.data))
            }
        case (.installDescriptor, let collection?):
            _ = try? ReadView(engine: engine, version: nil).isPlainlyEmpty(collection.id)
        default: return false
        }
        return true
    }

    private func findOldSessions() throws -> SessionExpiry {
        let step = try SessionExpiry(ExpireSessionsBody(request.body), in: ReadView(engine: engine, version: nil))
        for session in step.due { _ = try engine.get(session.key.bytes) }
        return step
    }

    private func readForIndexBuild(of collection: CollectionState, _ prepared: inout PreparedWrite) throws {
        guard let index = BuildIndexBody(request.body).index.flatMap(collection.index)
        else { return }
        let view = ReadView(engine: engine, version: nil)
        // Once the index is applied, a document that the walk misses has got its entries from its insertion.
        let isApplied = try view.get(SystemKey.indexFlags(collection.id, index.id).bytes[...]) != nil
        if isApplied, case .wanted? = known.indexRun,
            let run = try IndexRun(BuildIndexBody(request.body), of: index, in: collection, view, since: since, options)
        {
            prepared.indexRun = .made(run)
            if let next = run.next { _ = view.slots(of: collection, before: next[...], .any) }
            return
        }
        let step = try IndexBuildStep(request, of: collection, in: view)
        // The evaluation's own walk is quicker, unless it is long or does not stay in memory.
        if isApplied, isTrial || prepared.rounds > 1 { prepared.indexStep = step }
        if let next = step.next { _ = view.slots(of: collection, before: next[...], .any) }
        guard index.descriptor.isUnique else { return }
        var count = 0
        for record in step.records where count < step.entriesMax && !hasManyEntries(record.document, in: index) {
            let (entries, _) = try index.entries(
                of: record.document, record: record.key, bytesMax: options.indexEntryBytesMax)
            for entry in entries {
                _ = try view.isEmpty(prefix: Array(index.uniquePart(of: entry.key, record: record.key)))
            }
            count += entries.count
        }
    }
}
