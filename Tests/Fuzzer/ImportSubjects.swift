import CairnBSON
import CairnExchange

extension Subject {
    /// The files of `cairn import`. The same bytes are tried as each format, in pieces that end within records.
    static let imports = Subject(
        samples: {
            let table = Array(
                "Stones\n\nkind;at.x;found\n\"a \"\"b\"\"\";1.234,5;31.01.2024 9:05 PM\n'=c;NA;[1]\n".utf8)
            let json = #"[{"a": {"$date": 1}, "r": {"$regex": "a", "$options": ""}},\#n{"b": "\"}"}]"#
            return [table, Array(json.utf8), Array((["a": 1] as Document).bytes)]
                + Compression.allCases.map { $0.compress(table) }
        },
        words: ["2024-02-29T12:00:00.5+01:00", "5 Jan 24", "1e-400", "9223372036854775808", "sep=,", "_id", "true"]
    ) { bytes in
        func source() throws -> DecompressingSource { try DecompressingSource(MemorySource(bytes, pieceBytes: 50)) }
        func text() throws -> TextSource { try TextSource(try source(), encoding: "utf-8") }
        func drain(_ reader: some RecordReader) throws {
            var reader = reader
            while let record = try reader.next() {
                guard case .document(let document) = record.content else { continue }
                do { _ = try Document(validating: document.bytes, maxDepth: 2 * Document.depthMax) } catch {
                    preconditionFailure("line \(record.line) is no BSON: \(error)")
                }
            }
        }
        try? drain(BSONReader(try source()))
        try? drain(JSONReader(try text()))
        try? drain(try CSVReader(try text(), schema: try CSVSchema(surveying: try text(), options: CSVOptions())))
    }
}
