import CairnBSON
import CairnStorage

/// The documents whose entries one request puts into an index that is being filled.
struct IndexBuildStep {
    /// Bytes of documents that one step reads, and of entries that it writes: some milliseconds' work.
    static let bytesMax = 1 << 20
    /// Entries that any step may write: a document with an array has many.
    private static let entriesLeast = 2_000

    private(set) var records: [(key: [UInt8], document: Document)] = []
    /// The key of the record behind them; nil when there is none.
    private(set) var next: [UInt8]?
    /// Entries after which it ends, though there are more records.
    let entriesMax: Int

    init(_ request: GroupRequest, of collection: CollectionState, in view: ReadView) throws {
        var lower = KeySpace.prefix(collection.id, .records)
        let asked = BuildIndexBody(request.body)
        if let resume = asked.resume { lower += resume.data }
        let limit = asked.documentsMax
        entriesMax = max(limit, Self.entriesLeast)
        var bytes = 0
        let cursor = try view.range(lower: lower[...], upper: KeySpace.prefix(collection.id, IndexID(1))[...])
        while try cursor.next() {
            guard records.count < limit, bytes < Self.bytesMax else {
                next = Array(cursor.key)
                return
            }
            records.append((Array(cursor.key), Document(trusted: cursor.value)))
            bytes += cursor.value.count
        }
    }

    /// The same documents as they are now, without a walk past the deleted ones between them.
    func renewed(in view: ReadView) throws -> IndexBuildStep {
        var (step, bytes) = (self, 0)
        step.records = []
        for (key, _) in records {
            guard bytes < Self.bytesMax else {
                step.next = key
                break
            }
            guard let value = try view.get(key[...]) else { continue }
            step.records.append((key, Document(trusted: value)))
            bytes += value.count
        }
        return step
    }
}
