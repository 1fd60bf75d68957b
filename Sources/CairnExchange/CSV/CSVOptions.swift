/// What a user says about a table. Whatever is left out is found from the file, or asked for where that is ambiguous.
package struct CSVOptions: Sendable {
    package var delimiter: UInt8?
    /// The line of the header; all above it is a title.
    package var headerLine: Int?
    /// Names for the columns of a table that has no header.
    package var fields: [String]?
    package var types: [String: CellType] = [:]
    package var decimalMark: DecimalMark?
    package var dateOrder: DateOrder?
    /// Texts that stand for a missing value in any column.
    package var nulls: [String] = []

    package init() {}
}

/// What the cells of a column become, by the names that `$type` has for it.
package enum CellType: String, CaseIterable, Sendable {
    case string, int, long, double, decimal, bool, date, objectId
    /// A document, an array or any other value, in Extended JSON.
    case json

    var isNumber: Bool { [.int, .long, .double, .decimal].contains(self) }
}

/// What stands before a number's fraction. The other of the two may group its thousands.
package enum DecimalMark: String, CaseIterable, Sendable {
    case point, comma
}

/// How to read a date whose year is last and whose month is a number.
package enum DateOrder: String, CaseIterable, Sendable {
    case dayFirst = "dmy"
    case monthFirst = "mdy"
}
