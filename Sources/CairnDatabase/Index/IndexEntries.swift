import CairnBSON
import CairnProtocol
import CairnQuery

/// One entry of an index: its key, and what ``EntryValue`` makes of the document.
struct IndexEntry: Equatable {
    let key: [UInt8]
    let value: [UInt8]
}

extension IndexState {
    /// Appends a document's entries, sorted by their keys and without repetition.
    ///
    /// - Parameters:
    ///   - document: the document; it has no entries when it is sparse or partial and the document is not meant.
    ///   - record: the key of the document's record.
    /// - Returns: in which way the index is multikey with them: an array is their cause, or a value is so long that
    ///   they do not give its order.
    /// - Throws: ``QueryError`` 171 for two arrays, 16766 for one under a hashed index, 17280 for an entry that is too long.
    func appendEntries(
        of document: Document, record: [UInt8], bytesMax: Int, to entries: inout [IndexEntry]
    ) throws -> IndexFlags {
        switch try extractor.extract(from: document) {
        case .none: return []
        case .plain(let fields):
            let key = try key(record: record, bytesMax: bytesMax) { key in
                for number in fields.indices { append(fields[number].value, field: number, to: &key) }
            }
            let tells = key.count <= StoredValue.bytesMax
            let value = tells ? EntryValue.make(self, id: document["_id"] ?? .null, fields: fields) : []
            entries.append(IndexEntry(key: key, value: value))
            return key.count - record.count > StoredValue.bytesMax ? .multikey : []
        case .spread(let keys, let arrays):
            let value = EntryValue.make(self, spreading: document, record: record)
            return try append(keys.lazy.map { ($0, value) }, arrays, record: record, bytesMax: bytesMax, to: &entries)
        case .annotated(let given, let arrays):
            return try append(given, arrays, record: record, bytesMax: bytesMax, to: &entries)
        }
    }

    private func append(
        _ given: some Sequence<(key: [Value], value: [UInt8])>, _ arrays: UInt32, record: [UInt8], bytesMax: Int,
        to entries: inout [IndexEntry]
    ) throws -> IndexFlags {
        var byteCount = 0
        var made = try given.map { fields, value in
            let key = try key(record: record, bytesMax: bytesMax) { append(fields, to: &$0) }
            // Each repeats the other fields, so a document of a megabyte could ask for gigabytes.
            byteCount += key.count
            guard byteCount <= ProposalPayload.batchBytesMax else { throw entriesTooLarge }
            return IndexEntry(key: key, value: value)
        }
        made.sort { ByteOrder.compare($0.key, $1.key[...]) < 0 }
        var last: [UInt8]?
        for entry in made where entry.key != last {
            entries.append(entry)
            last = entry.key
        }
        return made.contains { $0.key.count > StoredValue.bytesMax } ? .multikey : .arrays(in: arrays)
    }

    /// What ``appendEntries(of:record:bytesMax:to:)`` appends and returns.
    func entries(
        of document: Document, record: [UInt8], bytesMax: Int
    ) throws -> (entries: [IndexEntry], flags: IndexFlags) {
        var entries: [IndexEntry] = []
        let flags = try appendEntries(of: document, record: record, bytesMax: bytesMax, to: &entries)
        return (entries, flags)
    }

    @inline(__always)
    private func append(_ value: Value, field: Int, to key: inout [UInt8]) {
        let start = key.count
        extractor.append(value, field: field, to: &key)
        StoredValue.shorten(&key, from: start)
    }

    /// Appends the values of a key as entries have them.
    func append(_ values: [Value], to key: inout [UInt8]) {
        for (field, value) in values.enumerated() { append(value, field: field, to: &key) }
    }

    func encode(_ values: [Value]) -> [UInt8] {
        var key: [UInt8] = []
        append(values, to: &key)
        return key
    }

    private func key(record: [UInt8], bytesMax: Int, _ appendFields: (inout [UInt8]) -> Void) throws -> [UInt8] {
        var key: [UInt8] = []
        // Most values take no more than twelve bytes.
        key.reserveCapacity(prefix.count + record.count + 12 * descending.count)
        key.append(contentsOf: prefix)
        appendFields(&key)
        key.append(contentsOf: record[KeySpace.prefixBytes...])
        guard key.count <= bytesMax else {
            throw QueryError(
                ErrorCode(17280), "key of \(key.count) bytes is too large for index \(descriptor.name)")
        }
        return key
    }

    var entriesTooLarge: QueryError {
        QueryError(
            .bsonObjectTooLarge,
            "with index \(descriptor.name) the index entries of one document are too large for one write: each element "
                + "of an array has an entry, which repeats the _id and the other fields; shorten them, or drop the index"
        )
    }

    /// The part of an entry that a unique index allows once: everything before head and `_id`.
    func uniquePart(of entry: [UInt8], record: [UInt8]) -> ArraySlice<UInt8> {
        entry.dropLast(record.count - KeySpace.prefixBytes)
    }

    /// The error of a second document with the same fields.
    ///
    /// - Parameters:
    ///   - entry: of the document that came second.
    ///   - document: that document, whose fields the message shows.
    func duplicate(_ entry: [UInt8], of document: Document, namespace: String) -> QueryError {
        // Of several keys the one that collided is shown.
        let keys = (try? extractor.keys(of: document)) ?? []
        let collided = keys.first { entry[prefix.count...].starts(with: encode($0)) }
        return .duplicateKey(
            namespace: namespace, index: descriptor.name, pattern: descriptor.key,
            value: extractor.keyValueDocument(collided ?? keys.first ?? []))
    }
}

extension QueryError {
    /// MongoDB's error 11000.
    static func duplicateKey(namespace: String, index: String, pattern: Document, value: Document) -> QueryError {
        var text = ""
        for element in value {
            text += text.isEmpty ? "" : ", "
            text += "\(element.name): \(element.value.messageText)"
        }
        var details = DocumentBuilder()
        details.append("keyPattern", pattern)
        details.append("keyValue", value)
        return QueryError(
            .duplicateKey, "E11000 duplicate key error collection: \(namespace) index: \(index) dup key: { \(text) }",
            details: details.finish())
    }
}
