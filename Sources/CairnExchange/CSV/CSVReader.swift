import CairnBSON

/// Makes a document of each row of a table. An empty cell gives no field, and a name with dots gives a nested one.
package final class CSVReader: RecordReader {
    /// A field of the documents. It has a column, fields of its own, or both where rows differ.
    private final class Field {
        let name: BSONString
        private(set) var column: Int?
        private(set) var children: [Field] = []

        init(name: BSONString) { self.name = name }

        func insert(_ path: ArraySlice<BSONString>, column: Int) {
            guard let first = path.first else { return self.column = column }
            if !children.contains(where: { $0.name == first }) { children.append(Field(name: first)) }
            children.last { $0.name == first }?.insert(path.dropFirst(), column: column)
        }
    }

    private struct Rejection: Error { let reason: String }

    private let rows: CSVRows
    private let columns: [CSVColumn]
    private let root = Field(name: "")
    /// Of the present row, by column.
    private var values: [Value?]

    /// - Parameter source: gives the text that `schema` was made from.
    package init(_ source: any ByteSource, schema: CSVSchema) throws(ExchangeError) {
        rows = try CSVRows(source, options: schema.options)
        guard rows.layout.names == schema.layout.names else { throw ExchangeError("it has changed while it was read") }
        columns = schema.columns
        values = columns.map { _ in nil }
        for (index, column) in columns.enumerated() { root.insert(Self.path(of: column.name)[...], column: index) }
    }

    /// The parts between a name's dots. "No." and "Size (approx.)" are prose, and stay whole.
    private static func path(of name: String) -> [BSONString] {
        let parts = name.split(separator: ".", omittingEmptySubsequences: false)
        let isPath = parts.count < Document.depthMax && !parts.contains { $0.isEmpty } && !name.contains(" ")
        return isPath ? parts.map { BSONString($0) } : [BSONString(name)]
    }

    package func next() throws(ExchangeError) -> Record? {
        guard try rows.advance() else { return nil }
        let content: Record.Content
        do throws(Rejection) {
            if let flaw = rows.flaw { throw Rejection(reason: flaw) }
            try readValues()
            var builder = DocumentBuilder(capacity: 2 * rows.tokenizer.rowText.count + 16 * columns.count)
            try append(root.children, to: &builder)
            content = .document(builder.finish())
        } catch {
            content = .rejected(reason: error.reason)
        }
        return Record(line: rows.tokenizer.line, content: content, text: rows.tokenizer.rowText)
    }

    private func readValues() throws(Rejection) {
        let (bytes, cells) = (rows.tokenizer.bytes, rows.tokenizer.cells)
        let span = bytes.span
        for index in columns.indices {
            values[index] = nil
            guard index < cells.count else { continue }
            let text = span.extracting(cells[index].range)
            if rows.isNull(text) || columns[index].type != .string && CSVColumn.isMissingMarker(text) { continue }
            guard let value = columns[index].value(of: cells[index], text, in: bytes) else {
                let column = columns[index]
                throw Rejection(
                    reason: "\(String(text).quoted) in the column \(column.name.quoted) is no \(column.type)")
            }
            values[index] = value
        }
    }

    private func append(_ fields: [Field], to builder: inout DocumentBuilder) throws(Rejection) {
        for field in fields {
            let hasChildren = !field.children.isEmpty && field.children.contains(where: hasValue)
            if let column = field.column, let value = values[column] {
                guard !hasChildren else {
                    throw Rejection(
                        reason: "the column \(columns[column].name.quoted) has a value, and fields below it too")
                }
                builder.append(field.name, value)
            } else if hasChildren {
                let mark = builder.begin(.document, field.name)
                try append(field.children, to: &builder)
                builder.end(mark)
            }
        }
    }

    private func hasValue(_ field: Field) -> Bool {
        field.column.flatMap { values[$0] } != nil || field.children.contains(where: hasValue)
    }
}
