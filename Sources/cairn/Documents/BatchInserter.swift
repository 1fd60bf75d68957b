import CairnBSON
import CairnClient

/// Inserts a batch, and tells the documents that the collection refuses from failures of the cluster.
struct BatchInserter: Sendable {
    /// Enough for elections and for a node that restarts.
    static let timeout = Duration.seconds(60)

    /// Errors that are a document's own. After any other the document may well be taken later, so it is not left out.
    private static let refusals: Set<ErrorCode> = [
        .duplicateKey, .documentValidationFailure, .badValue, .typeMismatch, .overflow, .invalidIdField,
        .dollarPrefixedFieldName, .bsonObjectTooLarge, .docTooLargeForCapped, .cannotIndexParallelArrays,
        .cannotBuildIndexKeys,
        // An index's key is ambiguous, is an array under a hash or beside a wildcard, or is too long.
        ErrorCode(rawValue: 16746), ErrorCode(rawValue: 16766), ErrorCode(rawValue: 7_246_301),
        ErrorCode(rawValue: 17280),
        // A text index does not know the document's language, or a geo index cannot place it.
        ErrorCode(rawValue: 17261), ErrorCode(rawValue: 17262), ErrorCode(rawValue: 16755), ErrorCode(rawValue: 16804),
        ErrorCode(rawValue: 13026), ErrorCode(rawValue: 13027), ErrorCode(rawValue: 13068),
    ]

    let collection: Collection<Document>

    /// - Parameter mayHaveArrived: whether an interrupted run may have inserted some of them.
    /// - Returns: the reasons of those that were refused, by their index.
    func insert(_ documents: [Document], mayHaveArrived: Bool) async throws -> [Int: String] {
        guard !documents.isEmpty else { return [:] }
        do {
            try await collection.insertMany(documents, ordered: false, timeout: Self.timeout)
            return [:]
        } catch {
            guard let errors = error.reply?["writeErrors"]?.asArray else { throw error }
            var reasons: [Int: String] = [:]
            var duplicates: [Int] = []
            for entry in errors.compactMap(\.asDocument) {
                let code = ErrorCode(rawValue: Int32(truncatingIfNeeded: entry["code"]?.intExactly ?? 0))
                // Past a megabyte of messages a reply has only codes.
                let message = entry["errmsg"]?.stringValue.flatMap { $0.isEmpty ? nil : $0 } ?? code.codeName
                guard Self.refusals.contains(code), let index = entry["index"]?.intExactly,
                    documents.indices.contains(index)
                else { throw NodeCommandFailure("\(message) (\(code.rawValue))") }
                reasons[index] =
                    message
                    + (entry["errInfo"]?.asDocument?["details"].map { ": \(ExtendedJSON.string(from: $0))" } ?? "")
                if code == .duplicateKey, mayHaveArrived { duplicates.append(index) }
            }
            for index in try await stored(among: duplicates, of: documents) { reasons[index] = nil }
            return reasons
        }
    }

    /// Those of `indexes` whose very documents are in the collection.
    private func stored(among indexes: [Int], of documents: [Document]) async throws -> [Int] {
        guard !indexes.isEmpty else { return [] }
        let ids = BSONArray(indexes.compactMap { documents[$0]["_id"] })
        let sent = Dictionary(grouping: indexes) { documents[$0]["_id"] }
        var found: [Int] = []
        for try await stored in collection.find(["_id": ["$in": .array(ids)]], timeout: Self.timeout) {
            // A stored document has its `_id` first.
            let match = sent[stored["_id"]]?.first { documents[$0].removing("_id") == stored.removing("_id") }
            if let match { found.append(match) }
        }
        return found
    }
}
