import CairnBSON

/// Where a table is in its file: the delimiter, the header, and the names of the columns. Found from the first rows.
package struct CSVLayout: Sendable {
    package let delimiter: UInt8
    /// 0 for a table without a header.
    package let headerLine: Int
    /// The first line of a title that was found above the header, and is passed over.
    package let titleLine: Int?
    /// Empty for a column that has no name in the header.
    let names: [String]
    /// True if the title could as well be the header of a single column, with the delimiter as text in its cells.
    let isTitleDoubtful: Bool

    private struct Row {
        let line: Int
        let cells: [String]
        let cellCount: Int
    }

    private static let delimiters = Array(",;\t|".utf8)
    private static let sampleBytes = 1 << 20
    private static let sampleRows = 200

    /// - Parameter buffer: stands at the beginning of the file, and is left there.
    init(_ buffer: inout ReadBuffer, options: CSVOptions) throws(ExchangeError) {
        try buffer.fill(to: Self.sampleBytes)
        let sample = buffer.unconsumed
        // Excel reads and writes a first line that names the delimiter.
        let first = sample.prefix { !ASCII.isLineEnd($0) }
        let announced = first.count == 5 && first.starts(with: "sep=".utf8) ? first.last : nil
        delimiter = if let known = options.delimiter ?? announced { known } else { try Self.delimiter(of: sample) }
        let rows = Self.rows(of: sample, delimiter: delimiter).dropFirst(announced == nil ? 0 : 1)
        if let fields = options.fields {
            (names, headerLine) = (fields, options.headerLine ?? (announced == nil ? 0 : 1))
            (titleLine, isTitleDoubtful) = (nil, false)
        } else {
            let header = try Self.header(among: rows, at: options.headerLine)
            let title = options.headerLine == nil ? rows.prefix { $0.line < header.line } : []
            (names, headerLine, titleLine) = (header.cells.map(FormulaGuard.unescaped), header.line, title.first?.line)
            isTitleDoubtful = title.last.map { $0.line + 1 == header.line && $0.cellCount < header.cellCount } ?? false
        }
        var seen: Set<BSONString> = []
        for name in names where !name.isEmpty && (!seen.insert(BSONString(name)).inserted || name.utf8.contains(0)) {
            let trouble = name.utf8.contains(0) ? "has a zero byte; is it --encoding utf-16le?" : "stands twice"
            throw ExchangeError(line: headerLine > 0 ? headerLine : nil, "the name \(name.quoted) \(trouble)")
        }
    }

    private static func rows(of sample: ArraySlice<UInt8>, delimiter: UInt8) -> [Row] {
        let tokenizer = CSVTokenizer(ReadBuffer(MemorySource(sample)), delimiter: delimiter)
        var rows: [Row] = []
        // The sample may end within quotes. If the file does, its reader says so.
        while rows.count < sampleRows, (try? tokenizer.advance()) == true {
            guard !tokenizer.hasStrayQuote else { continue }
            rows.append(Row(line: tokenizer.line, cells: tokenizer.texts, cellCount: tokenizer.cellCount))
        }
        return rows
    }

    /// The delimiter that gives the most rows the same number of cells; of equals, the one that gives more cells.
    private static func delimiter(of sample: ArraySlice<UInt8>) throws(ExchangeError) -> UInt8 {
        let scores = delimiters.map { delimiter -> (rows: Int, cells: Int) in
            let counts = rows(of: sample, delimiter: delimiter).map(\.cellCount)
            let tally = Dictionary(counts.filter { $0 > 1 }.map { ($0, 1) }, uniquingKeysWith: +)
            let score: (rows: Int, cells: Int) =
                tally.map { (rows: $0.value, cells: $0.key) }.max(by: <) ?? (rows: 0, cells: 0)
            // A character that a few cells of a single column have is no delimiter.
            return 2 * score.rows >= counts.count || counts.first == score.cells ? score : (rows: 0, cells: 0)
        }
        let best = scores.max { $0 < $1 }!
        let winners = zip(delimiters, scores).filter { $0.1 == best }.map(\.0)
        guard winners.count == 1 || best.rows == 0 else {
            let names = winners.map { String(Unicode.Scalar($0)).quoted }.joined(separator: " or ")
            throw ExchangeError(line: 1, "the cells may be separated by \(names); say which with --delimiter")
        }
        return winners[0]
    }

    /// The row at `line`, or else the first one that is as wide as most are and at least half filled.
    private static func header(among rows: ArraySlice<Row>, at line: Int?) throws(ExchangeError) -> Row {
        if let line {
            if let row = rows.first(where: { $0.line == line }) { return row }
            throw ExchangeError(line: line, "--header-line names none of the first \(sampleRows) rows that have text")
        }
        guard let first = rows.first else { throw ExchangeError("there is no header: the file is empty or no table") }
        let width = rows.map(\.cells.count).sorted()[rows.count / 2]
        return rows.first { $0.cells.count >= width && 2 * $0.cells.count { !$0.isEmpty } >= width } ?? first
    }
}
