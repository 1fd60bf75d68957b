import CairnBSON

/// Turns documents into the bytes of a file. It has no state, so an export can go on at any document.
package struct DocumentEncoder: Sendable {
    package let format: FileFormat
    private let json: ExtendedJSON.Format
    private let columns: FlatColumns

    /// - Parameter columns: those of a table; the other formats have no use for them.
    package init(format: FileFormat, json: ExtendedJSON.Format = .relaxed, columns: FlatColumns = FlatColumns()) {
        (self.format, self.json, self.columns) = (format, json, columns)
    }

    /// What comes before the first document.
    package var header: [UInt8] {
        guard format.isTable, !columns.paths.isEmpty else { return format == .json ? Array("[".utf8) : [] }
        var bytes: [UInt8] = []
        appendRow(columns.paths.map { .string($0) }, to: &bytes)
        return bytes
    }

    /// What comes after the last document.
    package var footer: [UInt8] { format == .json ? Array("\n]\n".utf8) : [] }

    package func append(_ document: Document, isFirst: Bool, to bytes: inout [UInt8]) {
        switch format {
        case .bson: bytes += document.bytes
        case .csv, .tsv: appendRow(columns.row(of: document), to: &bytes)
        case .json:
            bytes += (isFirst ? "\n" : ",\n").utf8
            bytes += ExtendedJSON.string(from: document, format: json).utf8
        case .jsonl:
            bytes += ExtendedJSON.string(from: document, format: json).utf8
            bytes.append(ASCII.lineFeed)
        }
    }

    private func appendRow(_ row: [Value?], to bytes: inout [UInt8]) {
        for (index, value) in row.enumerated() {
            if index > 0 { bytes.append(format == .tsv ? ASCII.tab : ASCII.comma) }
            guard let value else { continue }
            let text = value.cellText.utf8
            let isGuarded = !value.isNumber && FormulaGuard.needsEscape(text)
            let isQuoted =
                text.first == ASCII.space || text.last == ASCII.space || text.contains(where: Self.needsQuotes)
            if isQuoted { bytes.append(ASCII.quote) }
            if isGuarded { bytes.append(ASCII.apostrophe) }
            guard isQuoted else {
                bytes += text
                continue
            }
            for byte in text { if byte == ASCII.quote { bytes += [byte, byte] } else { bytes.append(byte) } }
            bytes.append(ASCII.quote)
        }
        bytes.append(ASCII.lineFeed)
    }

    /// True for all usual delimiters, since a spreadsheet may split at another one than ours.
    private static func needsQuotes(_ byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case "\"", ",", ";", "|", "\t", "\n", "\r": true
        default: false
        }
    }
}
