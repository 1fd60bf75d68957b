import CairnBSON

/// `$setWindowFields`: fields computed from the documents around each document.
///
/// It sorts its input by partition and then by the order asked for, and takes one partition at a time from the sorter.
/// Each field is computed as its document is reached. Both the sorter and the partition spill.
final class WindowRunner: BlockingRunner {
    private static let name = "$setWindowFields"

    private let specification: WindowFieldsSpecification
    private let collation: Collation?
    private let bytesMax: Int
    private var sorter: DocumentSorter
    /// The first document of the next partition. The sorter's rank is its key.
    private var ahead: Document?
    private let partition: WindowPartition
    private var position = 0
    private var columns: [WindowColumn] = []

    init(_ specification: WindowFieldsSpecification, _ upstream: StageRunner, _ context: QueryContext) {
        self.specification = specification
        (bytesMax, collation) = (context.memoryBytesMax, context.collation)
        sorter = DocumentSorter(
            .byRank, limit: nil, bytesMax: context.sortBytesMax, spill: context.spill, memory: context.memory,
            name: Self.name)
        partition = WindowPartition(documents: PagedDocuments(of: Self.name, context), order: specification.order)
        super.init(upstream)
    }

    override var spillCount: Int? { sorter.spillCount + partition.documents.spillCount }

    override func take(_ document: Document) throws(QueryError) {
        let value = try specification.partitionBy?.evaluate(document) ?? .null
        if case .array = value {
            throw QueryError(
                .typeMismatch, "An expression used to partition cannot evaluate to value of type array")
        }
        var key = KeyEncoding.encode(value.isNullish ? .null : try value.meteredKey(under: collation))
        if let order = specification.order { key += try order.sortKey(of: document) }
        try sorter.add(document, rank: key)
    }

    override func finishInput() throws(QueryError) {
        try sorter.finish()
        ahead = try sorter.next()
    }

    override func letGo() {
        sorter.letGo()
        partition.documents.letGo()
        columns = []
    }

    override func give() throws(QueryError) -> Document? {
        if position == partition.count, try !beginPartition() { return nil }
        var document = try partition.document(at: position)
        for (output, column) in zip(specification.outputs, columns) {
            try WorkMeter.pass(8 + document.byteCount >> 3)
            document = try Self.adding(column.value(at: position), at: output.path.components[...], to: document)
            try Pipeline.check(document, madeBy: Self.name)
        }
        position += 1
        return document
    }

    /// - Returns: false when there is none left.
    private func beginPartition() throws(QueryError) -> Bool {
        guard ahead != nil else { return false }
        let key = sorter.rank.prefix(KeyEncoding.skip(sorter.rank) ?? sorter.rank.count)
        partition.documents.removeAll()
        while let document = ahead, sorter.rank.starts(with: key) {
            try WorkMeter.pass(4)
            try partition.documents.append(document)
            ahead = try sorter.next()
        }
        position = 0
        columns = try specification.outputs.map { (output) throws(QueryError) in
            try output.function.column(over: partition, bytesMax: bytesMax)
        }
        return true
    }

    /// As `$addFields` does it: in each element of an array on the way.
    private static func adding(_ new: Value, at path: ArraySlice<FieldPath.Component>, to document: Document)
        throws(QueryError) -> Document
    {
        func within(_ value: Value?) throws(QueryError) -> Value {
            guard case .array(let array)? = value else {
                return .document(try adding(new, at: path.dropFirst(), to: value?.asDocument ?? Document()))
            }
            var elements = ArrayBuilder()
            for element in array {
                try WorkMeter.pass(2)
                elements.append(try within(element))
                try Pipeline.check(byteCount: elements.byteCount, madeBy: Self.name)
            }
            return .array(elements.finish())
        }
        guard let name = path.first?.name else { return document }
        return document.replacing(name.string, with: path.count == 1 ? new : try within(document[name]))
    }
}

/// The documents of one partition, in order.
struct WindowPartition {
    let documents: PagedDocuments
    let order: SortSpecification?

    var count: Int { documents.count }

    func document(at index: Int) throws(QueryError) -> Document { try documents.document(at: index) }

    /// What the document at `index` is sorted by, one value a field of the order.
    func sortValues(_ index: Int) throws(QueryError) -> [Value] { try order?.keyValues(of: document(at: index)) ?? [] }

    /// The same for functions whose order has one field.
    func sortValue(_ index: Int) throws(QueryError) -> Value { try sortValues(index)[0] }
}

/// One field's values over a partition.
class WindowColumn {
    /// Called once for each index, in ascending order.
    func value(at index: Int) throws(QueryError) -> Value { preconditionFailure("a column without values") }
}
