import CairnBSON
import CairnClient
import CairnExchange
import CairnFiles
import Foundation

/// Inserts a reader's records in batches, each exactly once however often it is interrupted.
///
/// One batch is under way while the next is read, so batches arrive in the file's order. After each, a ``Checkpoint``
/// notes how many records are done, with their digest. A later run passes over as many, and checks that they are the
/// same. The batch behind them may have arrived in part. Its documents are sent again under the same `_id`s, and one
/// that is there already counts as imported.
struct Importer {
    enum Start { case whereItWas, anew, dropping }

    /// How far an import is.
    private struct Position: Codable {
        /// A record without an `_id` gets the ObjectId of these seconds and of this number plus its own.
        var idSeconds = Int64(Date().timeIntervalSince1970)
        var idBase = Int64.random(in: 0..<1 << 62)
        var records = 0
        var digest: Int64 = 0
        var imported = 0
        var rejected = 0
        /// A filter for the last document that was imported.
        var witness: Document?
    }

    private struct Batch {
        /// With their `_id`s.
        var documents: [Document] = []
        /// For each document.
        var records: [Record] = []
        var rejected: [(record: Record, reason: String)] = []
        /// Of the input, up to the batch's end.
        var (recordCount, digest) = (0, Int64(0))

        var isEmpty: Bool { documents.isEmpty && rejected.isEmpty }
    }

    private static let batchBytes = 2 << 20
    private static let batchRecords = 50_000
    private static let documentBytesMax = 16 << 20

    private(set) var hasDropped = false
    private var reader: any RecordReader
    /// A record that was read ahead.
    private var peeked: Record?
    /// What the reader has thrown. The records before it are imported first.
    private var readFailure: ExchangeError?
    private let input: ImportInput
    private let inserter: BatchInserter
    private let rejects: RejectFile
    private let progress: ProgressLines
    private var position = Position()

    init(
        _ reader: any RecordReader, input: ImportInput, into collection: Collection<Document>, rejects: RejectFile,
        progress: ProgressLines
    ) {
        (self.reader, self.input, self.rejects, self.progress) = (reader, input, rejects, progress)
        inserter = BatchInserter(collection: collection)
    }

    var rejectedCount: Int { position.rejected }
    var canResume: Bool { position.records > 0 }

    var summary: String {
        let imported = "\(InspectionText.count(position.imported, "document")) imported"
        guard position.rejected > 0 else { return imported }
        return "\(imported), \(position.rejected) rejected (see \(rejects.path ?? "the file of the interrupted run"))"
    }

    /// - Parameter identity: names the collection and its cluster.
    mutating func run(identity: Document, start: Start) async throws {
        peeked = try reader.next()
        // Pipes have no names, and several may feed one collection at a time.
        let source = input.path.map { Value($0) } ?? .int64(peeked.map { Self.digest(of: $0, after: 0) } ?? 0)
        let checkpoint = Checkpoint(identity: identity.appending("from", source), progress: progress)
        let earlier = start == .whereItWas ? try checkpoint.read() : nil
        if let earlier { try await resume(from: try BSONDecoder().decode(Position.self, from: earlier)) }
        var batch = readBatch(after: position.records, digest: position.digest)
        while !batch.isEmpty {
            if start == .dropping, !hasDropped, !batch.documents.isEmpty {
                try await inserter.collection.drop(timeout: BatchInserter.timeout)
                hasDropped = true
            }
            checkpoint.write(try BSONEncoder().encode(position))
            let (inserter, documents, isRepeated) = (inserter, batch.documents, earlier != nil)
            async let refusals = inserter.insert(documents, mayHaveArrived: isRepeated)
            let next = readBatch(after: batch.recordCount, digest: batch.digest)
            try settle(batch, refusals: try await refusals)
            batch = next
        }
        if let readFailure {
            if position.records > 0 { checkpoint.write(try BSONEncoder().encode(position)) }
            throw readFailure
        }
        checkpoint.remove()
    }

    private mutating func resume(from earlier: Position) async throws {
        (position.idSeconds, position.idBase) = (earlier.idSeconds, earlier.idBase)
        // A collection that was dropped or emptied meanwhile needs all of it again.
        guard let witness = earlier.witness, try await inserter.collection.findOne(witness) != nil else { return }
        var (count, digest) = (0, Int64(0))
        while count < earlier.records, let record = try peeked.take() ?? reader.next() {
            (count, digest) = (count + 1, Self.digest(of: record, after: digest))
        }
        guard count == earlier.records, digest == earlier.digest else {
            throw NodeCommandFailure(
                "an interrupted import of this file has inserted \(earlier.imported) documents, and the file or the options "
                    + "are not the same now; --drop begins with an empty collection, and --restart inserts all beside them"
            )
        }
        position = earlier
        progress.note("going on behind the \(count) records of an interrupted import")
        progress.resume(at: input.offset)
    }

    private mutating func readBatch(after recordCount: Int, digest: Int64) -> Batch {
        var batch = Batch(recordCount: recordCount, digest: digest)
        var bytes = 0
        while readFailure == nil, bytes < Self.batchBytes, batch.recordCount - recordCount < Self.batchRecords {
            let record: Record?
            do { record = try peeked.take() ?? reader.next() } catch {
                (record, readFailure) = (nil, error as? ExchangeError)
            }
            guard let record else { break }
            (batch.recordCount, batch.digest) = (batch.recordCount + 1, Self.digest(of: record, after: batch.digest))
            switch record.content {
            case .rejected(let reason):
                batch.rejected.append((record, reason))
                bytes += record.text.count
            case .document(let given):
                let document = given.contains("_id") ? given : given.prepending("_id", id(ofRecord: batch.recordCount))
                bytes += max(document.byteCount, record.text.count)
                guard document.byteCount <= Self.documentBytesMax else {
                    batch.rejected.append((record, "the document has \(document.byteCount) bytes, and may have 16 MiB"))
                    continue
                }
                batch.documents.append(document)
                batch.records.append(record)
            }
        }
        return batch
    }

    private mutating func settle(_ batch: Batch, refusals: [Int: String]) throws {
        let rejected = batch.rejected + refusals.map { (record: batch.records[$0.key], reason: $0.value) }
        try rejects.append(rejected.sorted { $0.record.line < $1.record.line })
        (position.records, position.digest) = (batch.recordCount, batch.digest)
        position.imported += batch.documents.count - refusals.count
        position.rejected += rejected.count
        if let last = batch.documents.indices.last(where: { refusals[$0] == nil }),
            let id = batch.documents[last]["_id"]
        {
            position.witness = ["_id": ["$eq": id]]
        }
        progress.show(input.offset, about: "\(position.imported) documents")
    }

    /// They rise with the record's number, so the order of `_id`s is the file's.
    private func id(ofRecord number: Int) -> Value {
        let serial = UInt64(position.idBase) + UInt64(number)
        return .objectID(
            ObjectID(high: UInt64(position.idSeconds) << 32 | serial >> 32, low: UInt32(truncatingIfNeeded: serial)))
    }

    private static func digest(of record: Record, after digest: Int64) -> Int64 {
        let bytes = if case .document(let document) = record.content { document.bytes } else { record.text }
        return Int64(bitPattern: XXH64.hash(bytes, seed: UInt64(bitPattern: digest)))
    }
}
