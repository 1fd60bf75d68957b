import CairnBSON

/// Reads documents that follow each other without a gap.
package struct BSONReader: RecordReader {
    private var buffer: ReadBuffer
    private var count = 0

    package init(_ source: any ByteSource) { buffer = ReadBuffer(source) }

    package mutating func next() throws(ExchangeError) -> Record? {
        try buffer.fill(to: 4)
        guard !buffer.unconsumed.isEmpty else { return nil }
        count += 1
        let length = buffer.unconsumed.prefix(4).reversed().reduce(0) { $0 << 8 | Int($1) }
        guard length <= ReadBuffer.recordBytesMax else {
            throw ExchangeError(
                "document \(count) claims \(length) bytes; this is no BSON, or an archive that mongorestore reads")
        }
        try buffer.fill(to: length)
        do {
            let document = try Document(validating: buffer.unconsumed.prefix(length))
            buffer.position += length
            return Record(line: count, content: .document(document), text: [])
        } catch {
            // Its length may be what is damaged, so nothing behind it can be trusted.
            throw ExchangeError("document \(count) is damaged or cut off: \(error)")
        }
    }
}
