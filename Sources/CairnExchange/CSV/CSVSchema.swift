/// The columns of a table and their types, from a pass over all of it.
///
/// A sample would not do: the one postal code with a leading zero may be in the last row. And a file that is ambiguous
/// is refused before any of it is written.
package struct CSVSchema: Sendable {
    package let layout: CSVLayout
    package let columns: [CSVColumn]
    let options: CSVOptions

    /// - Parameter source: gives valid UTF-8, and is read to its end.
    /// - Throws: if the file is no table, or can be read in more than one way.
    package init(surveying source: any ByteSource, options: CSVOptions) throws(ExchangeError) {
        let rows = try CSVRows(source, options: options)
        (layout, self.options) = (rows.layout, options)
        var surveys = Self.names(of: layout).map { ColumnSurvey(name: $0, options: options) }
        if let unknown = options.types.keys.sorted().first(where: { name in !surveys.contains { $0.name == name } }) {
            let names = surveys.prefix(30).map(\.name.quoted).joined(separator: ", ")
            throw ExchangeError("--type names \(unknown.quoted), and the columns are \(names)")
        }
        var (soundCount, flawedCount, firstFlaw) = (0, 0, ExchangeError?.none)
        while try rows.advance() {
            if let flaw = rows.flaw {
                flawedCount += 1
                firstFlaw = firstFlaw ?? ExchangeError(line: rows.tokenizer.line, flaw)
                continue
            }
            soundCount += 1
            let (bytes, line) = (rows.tokenizer.bytes, rows.tokenizer.line)
            let span = bytes.span
            for (index, cell) in rows.tokenizer.cells.enumerated() {
                let text = span.extracting(cell.range)
                if !rows.isNull(text) { surveys[index].take(cell, text, in: bytes, line: line) }
            }
        }
        if let firstFlaw, flawedCount > soundCount {
            let advice = "and most rows are no better; check --delimiter and --header-line"
            throw ExchangeError(line: firstFlaw.line, "\(firstFlaw.message), \(advice)")
        }
        columns = try Self.columns(of: surveys, delimiter: layout.delimiter, options: options)
        if options.fields == nil, options.headerLine == nil { try checkHeader(against: surveys) }
    }

    /// The header's names. A column without one is called by its number.
    private static func names(of layout: CSVLayout) -> [String] {
        let taken = Set(layout.names)
        return layout.names.enumerated().map { index, name in
            name.isEmpty ? sequence(first: "column\(index + 1)") { $0 + "_" }.first { !taken.contains($0) }! : name
        }
    }

    private static func columns(
        of surveys: [ColumnSurvey], delimiter: UInt8, options: CSVOptions
    ) throws(ExchangeError) -> [CSVColumn] {
        let (marks, orders) = (Set(surveys.compactMap(\.decimalMark)), Set(surveys.compactMap(\.dateOrder)))
        return try surveys.map { survey throws(ExchangeError) in
            try survey.column(
                decimalMark: marks.count == 1 ? marks.first : nil, dateOrder: orders.count == 1 ? orders.first : nil,
                // Semicolons are what spreadsheets write where the comma is the decimal mark.
                takesPointForGranted: marks.isEmpty && delimiter != UInt8(ascii: ";"),
                isOrderGiven: options.dateOrder != nil)
        }
    }

    /// Refuses a header that was guessed and may be something else.
    private func checkHeader(against surveys: [ColumnSurvey]) throws(ExchangeError) {
        let line = layout.headerLine
        if let survey = surveys.first(where: { $0.couldHold($0.name) }) {
            throw ExchangeError(
                line: line,
                "\(survey.name.quoted) looks like a value and not like a name; say --header-line \(line) if this is the "
                    + "header, or name the columns with --fields if there is none")
        }
        if let title = layout.titleLine, layout.isTitleDoubtful, columns.allSatisfy({ $0.type == .string }) {
            throw ExchangeError(
                line: title, "this may be a title or the header; say which line has the header with --header-line")
        }
    }
}
