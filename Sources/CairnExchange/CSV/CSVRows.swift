/// The rows of a table below its header. The survey and the import both read a file through it, and so agree.
final class CSVRows {
    let layout: CSVLayout
    let tokenizer: CSVTokenizer
    private let nulls: [[UInt8]]
    private var header: [UInt8]?

    /// - Parameter source: gives valid UTF-8.
    init(_ source: any ByteSource, options: CSVOptions) throws(ExchangeError) {
        var buffer = ReadBuffer(source)
        layout = try CSVLayout(&buffer, options: options)
        tokenizer = CSVTokenizer(buffer, delimiter: layout.delimiter)
        nulls = options.nulls.map { Array($0.utf8) }
    }

    /// Goes to the next row of data; false at the end. Files that were joined have their header again, which is none.
    func advance() throws(ExchangeError) -> Bool {
        while try tokenizer.advance() {
            if tokenizer.line == layout.headerLine { header = Array(tokenizer.rowText) }
            guard tokenizer.line > layout.headerLine else { continue }
            // In a single column, a value may well be the same word as its name.
            if layout.names.count == 1 || header?.elementsEqual(tokenizer.rowText) != true { return true }
        }
        return false
    }

    /// Why the cells of the present row cannot be matched with the columns; nil if they can.
    var flaw: String? {
        if tokenizer.hasStrayQuote { return "text follows a closing quote; a quote within quotes is written twice" }
        let count = layout.names.count
        guard tokenizer.cellCount < count || tokenizer.cells.count > count else { return nil }
        return "the row has \(tokenizer.cellCount) cells, and the header \(count)"
    }

    /// Whether a cell stands for no value, whatever the type of its column.
    func isNull(_ text: Span<UInt8>) -> Bool {
        guard !text.isEmpty else { return true }
        for null in nulls where text.equals(null) { return true }
        return false
    }
}

extension Span<UInt8> {
    func equals(_ other: [UInt8]) -> Bool {
        guard count == other.count else { return false }
        for index in indices where self[index] != other[index] { return false }
        return true
    }
}
