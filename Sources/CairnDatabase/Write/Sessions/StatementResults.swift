import Algorithms
import CairnBSON
import CairnBase
import CairnProtocol

/// What one statement of a retryable write did, as far as a retry has to be told.
struct StatementResult: Hashable {
    var n: Int32 = 1
    var nModified: Int32 = 0
    /// The `_id` that an upsert made.
    var upserted: Value?
    /// What findAndModify answered: its `value`, nil for null.
    var image: Document?
    /// Of a statement about many documents that is not done: the record that it has come to.
    var after: [UInt8]?

    /// Whether it is that of an insertion. Those need no entry.
    var isUsual: Bool {
        if n == 1, nModified == 0, case nil = upserted, case nil = image, case nil = after { true } else { false }
    }

    /// Keeps a copy, for the document may be a slice of a block. A large one is most of its block.
    mutating func keep(image: Document) {
        self.image = image.byteCount < GroupRequest.largeDocumentBytes ? image.compacted() : image
    }
}

/// The entries of a ``SessionRecord`` by their statements, in the form in which they are stored.
///
/// Each slice of a large write copies its session's record and writes it anew. To encode a thousand results each time
/// would take as long as the slice itself.
struct StatementResults: Hashable {
    private struct Place: Hashable {
        let statement: Int32
        var start: Int
    }

    /// Ascending, so that the same state has the same bytes.
    private var places: [Place] = []
    /// The entries without their images, which may be too long to be copied.
    private var bytes: [UInt8] = []
    private var images: [Int32: Document] = [:]
    /// The statements about many documents that are not done.
    private(set) var unfinished: Set<Int32> = []

    private static let entryBytesMin = 13

    init() {}

    var isEmpty: Bool { places.isEmpty }

    /// Of the encoding, without images.
    var byteCount: Int { 4 + bytes.count }
    var imageBytes: Int { images.isEmpty ? 0 : images.values.reduce(0) { $0 + $1.byteCount } }

    /// Ascending.
    var statements: some Sequence<Int32> { places.lazy.map { $0.statement } }

    /// To set one takes O(entries behind it).
    subscript(statement: Int32) -> StatementResult? {
        get {
            let (index, isThere) = search(statement)
            guard isThere else { return nil }
            var reader = ByteReader(bytes[places[index].start...])
            guard var result = try? Self.readEntry(from: &reader, validating: false).result else {
                preconditionFailure("the entry of statement \(statement) is not as it was written")
            }
            result.image = images[statement]
            return result
        }
        set {
            let (index, isThere) = search(statement)
            guard isThere || newValue != nil else { return }
            var result = newValue
            let image = result?.image.take()
            if image != nil || !images.isEmpty { images[statement] = image }
            if !unfinished.isEmpty { unfinished.remove(statement) }
            if result?.after != nil { unfinished.insert(statement) }
            var entry = ByteWriter(reserving: 3 * Self.entryBytesMin)
            if let result { Self.appendEntry(statement, result, to: &entry) }

            let next = isThere ? index + 1 : index
            let old = start(of: index)..<start(of: next)
            if bytes.isEmpty { bytes = entry.bytes } else { bytes.replaceSubrange(old, with: entry.bytes) }
            for later in next..<places.count { places[later].start += entry.bytes.count - old.count }
            if !isThere { places.insert(Place(statement: statement, start: old.lowerBound), at: index) }
            if result == nil { places.remove(at: index) }
        }
    }

    private func start(of index: Int) -> Int { index < places.count ? places[index].start : bytes.count }

    /// The first place at or behind that of `statement`.
    private func search(_ statement: Int32) -> (index: Int, isThere: Bool) {
        let index = places.partitioningIndex { $0.statement >= statement }
        return (index, index < places.count && places[index].statement == statement)
    }

    // MARK: - Encoding

    func append(to writer: inout ByteWriter) {
        writer.append(UInt32(places.count))
        guard !images.isEmpty else { return writer.append(bytes[...]) }
        for statement in statements {
            if let result = self[statement] { Self.appendEntry(statement, result, to: &writer) }
        }
    }

    init(from reader: inout ByteReader) throws(ProtocolError) {
        for _ in 0..<(try reader.count(ofAtLeast: Self.entryBytesMin)) {
            let (statement, result) = try Self.readEntry(from: &reader, validating: true)
            self[statement] = result
        }
    }

    private static func appendEntry(_ statement: Int32, _ result: StatementResult, to writer: inout ByteWriter) {
        writer.append(statement)
        writer.append(result.n)
        writer.append(result.nModified)
        writer.append(
            (result.upserted == nil ? 0 : 1) | (result.image == nil ? 0 : 2) | (result.after == nil ? 0 : 4) as UInt8)
        if let upserted = result.upserted { writer.append((["": upserted] as Document).bytes) }
        if let image = result.image { writer.append(image.bytes) }
        if let after = result.after {
            writer.append(UInt32(after.count))
            writer.append(after[...])
        }
    }

    private static func readEntry(
        from reader: inout ByteReader, validating: Bool
    ) throws(ProtocolError) -> (statement: Int32, result: StatementResult) {
        let statement = try reader.integer(Int32.self)
        var result = StatementResult()
        result.n = try reader.integer(Int32.self)
        result.nModified = try reader.integer(Int32.self)
        let flags = try reader.integer(UInt8.self)
        if flags & 1 != 0 { result.upserted = try reader.document(validating: validating).compacted()[""] }
        if flags & 2 != 0 { result.keep(image: try reader.document(validating: validating)) }
        if flags & 4 != 0 { result.after = Array(try reader.slice(count: try reader.count(ofAtLeast: 1))) }
        return (statement, result)
    }
}
