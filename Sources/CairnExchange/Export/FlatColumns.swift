import CairnBSON

/// The columns that documents need in a table: the dotted path of each value that is no document with fields.
package struct FlatColumns: Sendable {
    package private(set) var paths: [BSONString] = []
    private var indexes: [BSONString: Int] = [:]

    /// True if a user has named the columns. One that names a document then gets all of it, as JSON.
    private let areNamed: Bool

    package init(_ paths: [String] = []) {
        areNamed = !paths.isEmpty
        for path in paths { add(BSONString(path)) }
    }

    /// Adds the columns that a document needs.
    ///
    /// - Throws: past the columns that a spreadsheet can have.
    package mutating func add(pathsOf document: Document) throws(ExchangeError) {
        var new: [BSONString] = []
        visit(document, under: []) { path, value, index in
            if index == nil, value.asDocument?.isEmpty != false { new.append(BSONString(utf8: Array(path.utf8)[...])) }
        }
        for path in new { add(path) }
        guard paths.count <= CSVTokenizer.cellsMax else {
            throw ExchangeError("the documents have more than \(CSVTokenizer.cellsMax) fields; name some with --fields")
        }
    }

    /// A document's value for each column.
    package func row(of document: Document) -> [Value?] {
        var row = [Value?](repeating: nil, count: paths.count)
        visit(document, under: []) { _, value, index in
            if let index, areNamed || value.asDocument?.isEmpty != false { row[index] = value }
        }
        return row
    }

    private mutating func add(_ path: BSONString) {
        guard indexes[path] == nil else { return }
        indexes[path] = paths.count
        paths.append(path)
    }

    /// Calls `body` with each value, and its column if it has one.
    private func visit(_ document: Document, under prefix: [UInt8], _ body: (BSONString, Value, Int?) -> Void) {
        // Most documents have their fields in the order of the columns, which saves the hashing.
        var expected = 0
        for element in document {
            let path = prefix.isEmpty ? element.name : BSONString(utf8: (prefix + element.name.utf8)[...])
            let index = expected < paths.count && paths[expected] == path ? expected : indexes[path]
            let value = element.value
            body(path, value, index)
            if let index { expected = index + 1 }
            if case .document(let nested) = value { visit(nested, under: path.utf8 + [ASCII.point], body) }
        }
    }
}

extension Value {
    /// The value as a cell of a table shows it: text, numbers, dates and ids as they are, the rest as JSON.
    package var cellText: BSONString {
        switch self {
        case .string(let text): text
        case .null: ""
        case .int32(let number): BSONString(String(number))
        case .objectID(let id): BSONString(id.hex)
        case .decimal128(let number): BSONString(number.description)
        case .double(let number) where !number.isFinite: number.isNaN ? "NaN" : number < 0 ? "-Infinity" : "Infinity"
        case .date(let time):
            BSONString(ISO8601.string(milliseconds: time, fromYear: 0) ?? ExtendedJSON.string(from: self))
        default: BSONString(ExtendedJSON.string(from: self))
        }
    }
}
