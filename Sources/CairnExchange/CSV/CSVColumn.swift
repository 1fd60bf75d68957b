import CairnBSON

/// A column of a table, with what it takes to make values of its cells.
package struct CSVColumn: Sendable {
    package let name: String
    package let type: CellType
    /// Why the type is what it is, where that may surprise.
    package var note = ""
    var decimalMark = DecimalMark.point
    var dateOrder = DateOrder.dayFirst

    /// What programs write for a missing value. Among texts these are texts: "NA" is Namibia.
    private static let missingMarkers = ["NA", "N/A", "n/a", "#N/A", "NULL", "null", "None", "NaN", "nan", "\\N", "-"]
        .map { Array($0.utf8) }

    static func isMissingMarker(_ text: Span<UInt8>) -> Bool {
        guard text.count <= 4, !ASCII.isDigit(text[text.count - 1]) else { return false }
        for marker in missingMarkers where text.equals(marker) { return true }
        return false
    }

    static func bool(_ text: Span<UInt8>) -> Bool? { text.count <= 5 ? Bool(String(text).lowercased()) : nil }

    /// The value of a cell that is not empty; nil if it is not of the column's type.
    func value(of cell: CSVTokenizer.Cell, _ text: Span<UInt8>, in bytes: [UInt8]) -> Value? {
        switch type {
        case .string: .string(BSONString(utf8: FormulaGuard.unescaped(CSVTokenizer.text(of: cell, in: bytes))))
        case .int: Numeral(text, mark: decimalMark)?.integer.flatMap(Int32.init(exactly:)).map(Value.int32)
        case .long: Numeral(text, mark: decimalMark)?.integer.map(Value.int64)
        case .double: Numeral(text, mark: decimalMark)?.double.map(Value.double)
        case .decimal: Numeral(text, mark: decimalMark)?.decimal.map(Value.decimal128)
        case .bool: Self.bool(text).map(Value.bool)
        case .date: WrittenDate(text)?[dateOrder].map(Value.date(milliseconds:))
        case .objectId: ObjectID(String(text)).map(Value.objectID)
        case .json: try? ExtendedJSON.value(ofEitherVersion: CSVTokenizer.text(of: cell, in: bytes))
        }
    }
}
