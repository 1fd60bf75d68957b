import CairnBSON

/// Some thousand neighbouring documents as columns, and which of them are still wanted.
///
/// No operator is written a second time for batches. Rows that agree in the columns which something looks at form a
/// class (``RowClasses``), and the code for documents is asked once about each class.
package struct ColumnBatch {
    private let columns: [ColumnPath: Column]
    private let rowCount: Int
    /// The selection vector, ascending.
    package private(set) var rows: [UInt16]
    /// Set where a pipeline takes one document of each class by these columns, with the number of its rows.
    var weighted: ColumnPaths?
    /// Set where a pipeline begins by taking an array apart.
    var unwinding: ColumnUnwinding?

    /// - Parameter rows: those that are wanted at first, ascending; nil for all.
    package init(_ columns: [ColumnPath: Column], rowCount: Int, rows: [UInt16]? = nil) {
        self.columns = columns
        self.rowCount = rowCount
        self.rows = rows ?? Array(0..<UInt16(rowCount))
    }

    /// The wanted rows by what they have in some columns.
    func classes(by paths: ColumnPaths) throws(QueryError) -> RowClasses { try classes(by: paths.paths) }

    func classes(by paths: [ColumnPath]) throws(QueryError) -> RowClasses {
        // Those who ask pass over the rows a few times, as this does for each column.
        try WorkMeter.count(64 + (1 + paths.count) * rows.count >> 3)
        return RowClasses(rows, of: rowCount, by: paths.map { self[$0] })
    }

    subscript(path: ColumnPath) -> Column {
        guard let column = columns[path] else { preconditionFailure("the plan has left a column out") }
        return column
    }

    /// Leaves the rows for which all conditions hold.
    mutating func keep(where conditions: [ColumnExpression]) throws(QueryError) {
        for condition in conditions where !rows.isEmpty {
            let values = try ClassValues(condition, in: self)
            let classes = values.classes
            var passes = [Bool](repeating: false, count: classes.count)
            for (row, _) in classes.members { passes[classes[row]] = try values.compute(row)?.isTruthy ?? false }
            keep(classes, passes)
        }
    }

    /// - Parameter rows: ascending.
    mutating func keep(_ rows: [UInt16]) { self.rows = rows }

    /// - Parameter passes: for each class.
    mutating func keep(_ classes: RowClasses, _ passes: [Bool]) {
        var kept = 0
        var span = rows.mutableSpan
        // Without a branch, which would be mispredicted often unless nearly all rows go the same way.
        for place in span.indices {
            let row = span[place]
            span[kept] = row
            kept &+= passes[classes[Int(row)]] ? 1 : 0
        }
        rows.removeLast(rows.count - kept)
    }
}

/// Some rows of a batch, divided by what they have in some columns.
struct RowClasses {
    private let rows: [UInt16]
    private var columns: [Column]
    /// The class of each row of the batch; it means nothing for one that is not among `rows`.
    private var codes: [UInt16]
    /// All classes are below this. Some may be empty.
    private(set) var count: Int

    fileprivate init(_ rows: [UInt16], of rowCount: Int, by columns: [Column]) {
        self.rows = rows
        self.columns = columns
        codes = columns.first?.codes ?? [UInt16](repeating: 0, count: rowCount)
        count = columns.first?.entryCount ?? 1
        for column in columns.dropFirst() { divide(by: column.codes, count: column.entryCount) }
    }

    subscript(row: Int) -> Int { Int(codes[row]) }

    /// The first row of each class and how many it has, in the order of these rows.
    var members: [(row: Int, count: Int)] {
        var counts = [Int32](repeating: 0, count: count)
        var firsts: [Int] = []
        for row in rows {
            let code = self[Int(row)]
            if counts[code] == 0 { firsts.append(Int(row)) }
            counts[code] += 1
        }
        return firsts.map { ($0, Int(counts[self[$0]])) }
    }

    /// The rows that are in one class here and in one of `other`.
    func divided(by other: RowClasses) -> RowClasses {
        var both = self
        both.divide(by: other.codes, count: other.count)
        return both
    }

    /// - Parameter successors: for each class, that with which it is united; itself if it stays.
    func merged(into successors: [UInt16]) -> RowClasses {
        var fewer = self
        for row in rows { fewer.codes[Int(row)] = successors[self[Int(row)]] }
        return fewer
    }

    /// A document that has of the row what the columns have.
    ///
    /// - Precondition: they are ``ColumnPaths``.
    func document(_ row: Int) throws(QueryError) -> Document {
        let document: Document
        if columns.count == 1 {
            document = columns[0].entry(ofRow: row)
        } else {
            var builder = DocumentBuilder()
            for column in columns { builder.append(elementsOf: column.entry(ofRow: row)) }
            document = builder.finish()
        }
        try WorkMeter.count(4 + 2 * columns.count + document.byteCount >> 6)
        return document
    }

    /// Takes the rows class by class, and numbers the other codes that it meets in each. O(rows), with no hashing.
    private mutating func divide(by others: [UInt16], count otherCount: Int) {
        guard otherCount > 1 else { return }
        var heads = [Int16](repeating: -1, count: count)
        var links = [Int16](repeating: -1, count: codes.count)
        for row in rows {
            let code = self[Int(row)]
            links[Int(row)] = heads[code]
            heads[code] = Int16(row)
        }
        // The new class that each other code has had last. It counts if it was made for the class at hand.
        var latest = [Int16](repeating: -1, count: otherCount)
        var divided = [UInt16](repeating: 0, count: codes.count)
        var made: Int16 = 0
        for head in heads {
            let first = made
            var row = Int(head)
            while row >= 0 {
                let other = Int(others[row])
                if latest[other] < first {
                    latest[other] = made
                    made += 1
                }
                divided[row] = UInt16(latest[other])
                row = Int(links[row])
            }
        }
        (codes, count) = (divided, Int(made))
    }
}
