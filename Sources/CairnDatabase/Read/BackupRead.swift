import CairnBSON
import CairnBase
import CairnProtocol
import CairnStorage

/// A page of a collection for a backup.
///
/// It goes by the key space and not by the catalog. So a collection can be read at a retained version after it has
/// been dropped, renamed or moved.
struct BackupRead: PageRead {
    private static let documentBytesMax = 4 << 20
    private static let entriesMax = 40_000

    let engine: Engine
    let version: Version
    let collection: CollectionID
    let asked: BackupBody

    func run(within limit: ReadLimit? = nil) throws -> GroupReply {
        guard collection != .system else { return try sessions(within: limit) }
        let records = KeySpace.prefix(collection, .records)
        let space = asked.isCapped ? CappedOrder.orderPrefix(collection) : records
        let keys = try iterator(in: space, from: asked.lower, to: asked.upper)
        // A capped collection's order names each record.
        let values = asked.isCapped ? try iterator(in: records, from: nil, to: nil) : keys
        // A range that was one page may double before it is split, or each insertion would leave a tiny page behind.
        let (since, slack) = (asked.since ?? .zero, asked.upper == nil ? 1 : 2)
        let limit = limit ?? ReadLimit(mayUseDisk: true, isMetered: true)
        var entries: [UInt8] = []
        if asked.since == nil { entries.reserveCapacity(Self.documentBytesMax) }
        var births: [Birth] = []
        var (count, changedCount, documentBytes) = (0, 0, 0)
        try keys.seekToFirst()
        while keys.isValid, count < slack * Self.entriesMax {
            try limit.count()
            if asked.isCapped { try seek(records + CappedOrder.Entry(decoding: keys.value).tail, with: values) }
            let document = Document(trusted: values.value)
            guard count == 0 || documentBytes + document.byteCount <= slack * Self.documentBytesMax else { break }
            if values.writtenAt > since {
                entries += document.bytes
                changedCount += 1
            } else {
                Self.append(referenceTo: document, to: &entries)
            }
            if let birth = KeySpace.birth(ofRecord: values.key) { births.append(birth) }
            (count, documentBytes) = (count + 1, documentBytes + document.byteCount)
            try keys.next()
        }
        if !births.isEmpty { entries += (["births": .binary(BirthList(births).binary)] as Document).bytes }
        let resume = keys.isValid ? keys.key.dropFirst(space.count) : nil
        // Without a newer version no key has come, so as many keys are the same keys.
        let isKnown = resume == nil && changedCount == 0 && count == asked.knownCount
        return GroupReply(
            BackupPage(
                entries: isKnown ? nil : entries, count: count, changedCount: changedCount,
                documentBytes: documentBytes, resume: resume))
    }

    /// The sessions that have written lately, under the ids of their records.
    private func sessions(within limit: ReadLimit?) throws -> GroupReply {
        let space = SystemKey.prefix(.session)
        let records = try iterator(in: space, from: asked.lower, to: nil)
        var (entries, count, scanned): ([UInt8], Int, Int) = ([], 0, 0)
        try records.seekToFirst()
        while records.isValid, scanned < Self.entriesMax {
            try limit?.count()
            let head = try SessionRecord(headOf: records.value)
            let session = records.key.dropFirst(space.count)
            if !head.isExpired, let stamp = SessionStamp(session: session, transactionNumber: head.transactionNumber) {
                entries += SessionMark(stamp, isTransaction: false).document.bytes
                count += 1
            }
            scanned += 1
            try records.next()
        }
        let resume = records.isValid ? records.key.dropFirst(space.count) : nil
        return GroupReply(
            BackupPage(entries: entries, count: count, changedCount: count, documentBytes: 0, resume: resume))
    }

    private func iterator(in space: [UInt8], from lower: Binary?, to upper: Binary?) throws -> EngineIterator {
        var options = IteratorOptions()
        options.fillsCache = false
        let end = upper.map { space + $0.data } ?? ByteOrder.successor(ofPrefix: space)
        return try engine.makeIterator(
            lower: (space + (lower?.data ?? []))[...], upper: end?[...], at: version, options: options)
    }

    private func seek(_ record: [UInt8], with iterator: EngineIterator) throws {
        try iterator.seek(to: record[...])
        guard iterator.compare(to: record[...]) != 0 else { return }
        throw QueryError(.internalError, "the order of capped collection \(collection) names a missing document")
    }

    /// Appends `{"": ID}`. A stored document has its `_id` first.
    private static func append(referenceTo document: Document, to entries: inout [UInt8]) {
        guard let id = document.first else { return }
        let length = UInt32(id.valueBytes.count + 7)
        for shift in stride(from: 0, to: 32, by: 8) { entries.append(UInt8(truncatingIfNeeded: length >> shift)) }
        entries.append(id.type.rawValue)
        entries.append(0)
        entries += id.valueBytes
        entries.append(0)
    }
}
