import CairnBSON
import CairnProtocol

extension Query {
    /// Bytes of `_id`s after which no more duplicates are listed.
    private static let duplicateBytesMax = 4 << 20

    /// For each value that several documents have in an index, `{ids: […]}`.
    func duplicates(in id: IndexID) throws -> GroupReply {
        guard let index = collection.index(id), index.isReady, index.isMaintained else {
            throw QueryError(.conflictingOperationInProgress, "the index is being built: try again when it is there")
        }
        let view = makeView()
        func documentID(_ record: ArraySlice<UInt8>) throws -> Value {
            let key = KeySpace.prefix(collection.id, .records) + record
            return try view.get(key[...]).flatMap { Document(trusted: $0)["_id"]?.compacted() } ?? .null
        }
        let cursor = try view.range(
            lower: index.prefix[...], upper: (ByteOrder.successor(ofPrefix: index.prefix) ?? [])[...])
        var (lists, bytes): ([[Value]], Int) = ([], 0)
        var first: (values: ArraySlice<UInt8>, record: ArraySlice<UInt8>, isListed: Bool)?
        while bytes < Self.duplicateBytesMax, try cursor.next() {
            try view.limit?.count()
            let entry = cursor.key
            guard let record = KeySpace.recordPart(ofEntry: entry, descending: index.descending) else {
                throw DatabaseError(.corruption, "an entry of index \(index.descriptor.name) does not decode")
            }
            guard let earlier = first, earlier.values == entry[..<record.startIndex] else {
                first = (entry[..<record.startIndex], record, false)
                continue
            }
            if !earlier.isListed { lists.append([try documentID(earlier.record)]) }
            first?.isListed = true
            lists[lists.count - 1].append(try documentID(record))
            bytes += 2 * record.count
        }
        return GroupReply(documents: lists.map { ["ids": .array(BSONArray($0))] })
    }
}
