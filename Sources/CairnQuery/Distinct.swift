import CairnBSON

/// The distinct values of a path, as the `distinct` command collects them: arrays count as their elements.
public struct Distinct: Sendable {
    private let path: FieldPath
    private var found: DistinctValues

    /// In the order of their first appearance.
    public var values: [Value] { found.values }

    /// - Parameter collation: values that it holds for equal count once, and the first to come is shown.
    public init(path: String, collation: Collation? = nil) throws(QueryError) {
        self.path = try FieldPath(lenient: path)
        found = DistinctValues(collation)
    }

    /// - Throws: code 17217 when the values no longer fit into one reply.
    public mutating func add(_ document: Document) throws(QueryError) {
        try collect(.document(document), from: 0)
    }

    /// The column that ``add(_:)-(ColumnBatch)`` looks at.
    var columns: ColumnPaths? { ColumnPaths(of: path) }

    /// - Precondition: a ``ColumnPlan`` for it has made the batch.
    package mutating func add(_ batch: ColumnBatch) throws(QueryError) {
        guard let columns else { preconditionFailure("no plan gives batches for this path") }
        let classes = try batch.classes(by: columns)
        for (row, _) in classes.members { try add(classes.document(row)) }
    }

    private mutating func collect(_ value: Value, from index: Int) throws(QueryError) {
        if index == path.components.count {
            if case .array(let array) = value {
                for element in array { try found.add(element) }
            } else {
                try found.add(value)
            }
            return
        }
        let component = path.components[index]
        switch value {
        case .document(let document):
            if let inner = try document.metered(component.name) { try collect(inner, from: index + 1) }
        case .array(let array):
            try WorkMeter.pass(array.document.byteCount >> 4)
            if let position = component.index {
                if let element = array[position] { try collect(element, from: index + 1) }
            } else {
                for case .document(let document) in array { try collect(.document(document), from: index) }
            }
        default: break
        }
    }
}

/// Each of some values once, as many as the reply to `distinct` has room for.
package struct DistinctValues: Sendable {
    private let collation: Collation?
    private var seen: ValueTable
    /// In the order of their first appearance.
    private(set) var values: [Value] = []
    private var byteCount = 0

    /// - Parameter collation: values that it holds for equal count once, and the first to come is kept.
    package init(_ collation: Collation?) { (self.collation, seen) = (collation, ValueTable(collation)) }

    /// - Throws: code 17217 when the values no longer fit into one reply.
    package mutating func add(_ value: Value) throws(QueryError) {
        try WorkMeter.count(bytes: MemorySize.of(value))
        try WorkMeter.pass(over: value, under: collation)
        guard seen.insert(value).isNew else { return }
        values.append(value.compacted())
        switch value {
        case .document, .array, .string, .binary: byteCount += value.encodedBytes.count + 8
        case .int32: byteCount += 12
        case .int64, .double, .date, .timestamp: byteCount += 16
        case .objectID: byteCount += 20
        default: byteCount += 24
        }
        guard byteCount < 16 << 20 else {
            throw QueryError(ErrorCode(17217), "distinct too big, 16mb cap")
        }
    }

    package func sorted() throws(QueryError) -> BSONArray {
        var array = ArrayBuilder()
        for number in try seen.sortedNumbers() { array.append(values[number]) }
        return array.finish()
    }
}
