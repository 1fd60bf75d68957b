/// Cuts text into rows and cells as RFC 4180 says, for any delimiter and any end of line.
///
/// Spaces around a cell are not part of it unless they are within its quotes. A quote within a cell that does not begin
/// with one is text.
final class CSVTokenizer {
    struct Cell {
        /// In the tokenizer's bytes, without the outer quotes.
        var range: Range<Int>
        var hasDoubledQuotes = false
    }

    /// A spreadsheet has no more, and a row of delimiters alone would take 24 times its bytes.
    static let cellsMax = 16_384

    /// Of the present row, without the empty ones at its end. Void after the next call of ``advance()``.
    private(set) var cells: [Cell] = []
    /// How many cells the present row has, the empty ones at its end included.
    private(set) var cellCount = 0
    /// Where the present row begins.
    private(set) var line = 0
    /// True if text follows a closing quote in the present row.
    private(set) var hasStrayQuote = false
    private var buffer: ReadBuffer
    private var row = 0..<0
    private var nextLine = 1
    private let delimiter: UInt8

    init(_ buffer: ReadBuffer, delimiter: UInt8) { (self.buffer, self.delimiter) = (buffer, delimiter) }

    var bytes: [UInt8] { buffer.bytes }
    var rowText: ArraySlice<UInt8> { buffer.bytes[row] }
    var texts: [String] { cells.map { String(decoding: Self.text(of: $0, in: bytes), as: UTF8.self) } }

    /// The bytes that a cell stands for.
    static func text(of cell: Cell, in bytes: [UInt8]) -> ArraySlice<UInt8> {
        guard cell.hasDoubledQuotes else { return bytes[cell.range] }
        var isSecond = false
        return bytes[cell.range].filter { byte in
            defer { isSecond = byte == ASCII.quote && !isSecond }
            return !isSecond
        }
    }

    /// Goes to the next row that has anything in a cell; false at the end.
    func advance() throws(ExchangeError) -> Bool {
        repeat {
            line = nextLine
            try buffer.fill(to: 1)
            guard buffer.position < buffer.bytes.count else { return false }
            while try !scanRow(buffer.bytes) { try buffer.extend(line: line) }
            cellCount = cells.count
            while cells.last?.range.isEmpty == true { cells.removeLast() }
        } while cells.isEmpty
        return true
    }

    /// Consumes the row at the buffer's position; false if it may go on behind the buffer.
    private func scanRow(_ storage: [UInt8]) throws(ExchangeError) -> Bool {
        let bytes = storage.span
        var (index, lines) = (buffer.position, 1)
        cells.removeAll(keepingCapacity: true)
        hasStrayQuote = false
        while true {
            guard cells.count < Self.cellsMax else {
                throw ExchangeError(line: line, "the row has more than \(Self.cellsMax) cells")
            }
            while index < bytes.count, bytes[index] == ASCII.space { index += 1 }
            var quoted: Cell?
            if index < bytes.count, bytes[index] == ASCII.quote {
                guard let cell = Self.scanQuoted(bytes, from: index + 1, lines: &lines) else {
                    guard buffer.isAtEnd else { return false }
                    throw ExchangeError(line: line, "a quote of this row does not close before the file ends")
                }
                (quoted, index) = (cell, cell.range.upperBound + 1)
            }
            let start = index
            while index < bytes.count, bytes[index] != delimiter, !ASCII.isLineEnd(bytes[index]) { index += 1 }
            var end = index
            while end > start, bytes[end - 1] == ASCII.space { end -= 1 }
            if quoted != nil, end > start { hasStrayQuote = true }
            cells.append(quoted ?? Cell(range: start..<end))
            guard index < bytes.count, bytes[index] == delimiter else { break }
            index += 1
        }
        // A carriage return may be the first half of the line's end.
        guard index + 1 < bytes.count || buffer.isAtEnd || index < bytes.count && bytes[index] == ASCII.lineFeed else {
            return false
        }
        let isPair =
            index + 1 < bytes.count && bytes[index] == ASCII.carriageReturn && bytes[index + 1] == ASCII.lineFeed
        row = buffer.position..<index
        buffer.position = min(index + (isPair ? 2 : 1), bytes.count)
        nextLine += lines
        return true
    }

    /// The cell whose text begins at `start`; nil if its closing quote is not among the bytes.
    private static func scanQuoted(_ bytes: Span<UInt8>, from start: Int, lines: inout Int) -> Cell? {
        var (index, hasDoubledQuotes) = (start, false)
        while index < bytes.count {
            if bytes[index] == ASCII.quote {
                guard index + 1 < bytes.count, bytes[index + 1] == ASCII.quote else {
                    return Cell(range: start..<index, hasDoubledQuotes: hasDoubledQuotes)
                }
                hasDoubledQuotes = true
                index += 1
            } else if bytes[index] == ASCII.lineFeed {
                lines += 1
            }
            index += 1
        }
        return nil
    }
}
