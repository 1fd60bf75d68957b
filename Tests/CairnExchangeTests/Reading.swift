import CairnBSON
import CairnExchange

/// What a reader makes of a file: each document as JSON, and each rejected record as `LINE: REASON`.
func records(of reader: some RecordReader, format: ExtendedJSON.Format = .relaxed) throws(ExchangeError) -> [String] {
    var (reader, lines) = (reader, [String]())
    while let record = try reader.next() {
        switch record.content {
        case .document(let document): lines.append(ExtendedJSON.string(from: document, format: format))
        case .rejected(let reason): lines.append("\(record.line): \(reason)")
        }
    }
    return lines
}

func text(_ bytes: some Sequence<UInt8>, encoding: String = "utf-8", pieceBytes: Int = .max) throws(ExchangeError)
    -> TextSource
{
    try TextSource(try DecompressingSource(MemorySource(ArraySlice(bytes), pieceBytes: pieceBytes)), encoding: encoding)
}

func schema(_ file: String, _ configure: (inout CSVOptions) -> Void = { _ in }) throws(ExchangeError) -> CSVSchema {
    var options = CSVOptions()
    configure(&options)
    return try CSVSchema(surveying: try text(file.utf8), options: options)
}

func table(_ file: String, _ configure: (inout CSVOptions) -> Void = { _ in }) throws(ExchangeError) -> [String] {
    try records(of: try CSVReader(try text(file.utf8), schema: try schema(file, configure)))
}

/// The message with which reading ends; nil if it does not fail.
func failure(_ read: () throws -> Any) -> String? {
    do { _ = try read() } catch { return "\(error)" }
    return nil
}
