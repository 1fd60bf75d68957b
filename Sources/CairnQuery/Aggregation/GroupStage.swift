import CairnBSON

/// A compiled `$group`.
struct GroupSpecification: Sendable {
    /// Groups spread over several places are accumulated where their documents are and finished where they meet.
    enum Role: Sendable {
        case whole
        /// Gives partial results.
        case partial
        /// Takes partial results.
        case merge
        /// As ``whole``, of documents that may stand for several.
        case counted
    }

    let source: Document
    let role: Role
    let id: ExpressionProgram
    let accumulators: [AccumulatorSpecification]
    /// Whether documents may stand for several (``EqualDocuments``).
    var takesCounted = false

    /// Whether neither the order of the documents nor chance has a part in the result.
    var isOrderless: Bool {
        id.node.isDeterministic
            && accumulators.allSatisfy { $0.isOrderless && $0.input.node.isDeterministic }
    }
}

/// `$group`: all accumulators of all groups in one flat array, found by the hash of the group's `_id`.
///
/// What does not fit into memory goes to a ``SpillStore`` as partial results in the order of their ids, as often as memory is
/// full. At the end these runs are merged, so that no more than one group is in memory.
final class GroupRunner: BlockingRunner {
    private let specification: GroupSpecification
    private let columns: [Column]
    private let idSource: Source
    private let fields: FieldFinder
    private let isMerge: Bool
    private let bytesMax: Int
    /// Groups whose ids it holds for equal are one, under the id that came first.
    private let collation: Collation?
    private var places: ValueTable
    private var ids: [Value] = []
    private var accumulators: [Accumulator] = []
    private var bytes = 0
    private var position = 0
    private let share: MemoryShare
    private let spill: (any SpillStore)?
    private var runs: SpilledRuns<Value>?
    private var merge: RunMerge<Value>?
    private lazy var batchColumns = GroupColumns(specification)
    /// For how many documents each of the next ones stands.
    var weight = 1

    /// Where the id or an accumulator gets its value from. Trivial, so that no reference is counted for a document.
    private enum Source {
        /// By its number in ``fields``.
        case field(Int)
        case integer(Int32)
        case expression

        init(field: BSONString?, _ fields: inout FieldFinder) {
            self = field.flatMap { fields.add($0) }.map(Source.field) ?? .expression
        }
    }

    private struct Column {
        let source: Source
        let grows: Bool

        init(_ specification: AccumulatorSpecification, isMerge: Bool, _ fields: inout FieldFinder) {
            grows = specification.grows
            if isMerge {
                source = .expression
            } else if case .int32(let number)?? = specification.plainInput?.constant {
                source = .integer(number)
            } else {
                source = Source(field: specification.plainInput?.topLevelField, &fields)
            }
        }
    }

    init(_ specification: GroupSpecification, _ upstream: StageRunner, _ context: QueryContext) {
        self.specification = specification
        let isMerge = specification.role == .merge
        var fields = FieldFinder()
        idSource = Source(field: isMerge ? "_id" : specification.id.topLevelField, &fields)
        columns = specification.accumulators.map { Column($0, isMerge: isMerge, &fields) }
        (self.isMerge, self.fields) = (isMerge, fields)
        bytesMax = context.groupBytesMax
        (collation, places) = (context.collation, ValueTable(context.collation))
        share = MemoryShare(context.memory)
        spill = context.spill
        super.init(upstream)
    }

    override var spillCount: Int? { runs?.count ?? 0 }

    override func finishInput() throws(QueryError) {
        defer { places = ValueTable(collation) }
        guard runs != nil else { return }
        try spillGroups()
        merge = try runs?.merged()
    }

    override func give() throws(QueryError) -> Document? {
        if merge != nil { return try nextMerged() }
        guard position < ids.count else { return nil }
        defer { position += 1 }
        return group(position)
    }

    override func letGo() {
        ids = []
        accumulators = []
        merge = nil
        share.letGo()
    }

    override func restItself(in _: any SpillStore) throws(QueryError) -> Bool {
        guard merge != nil else { return false }
        ids = []
        accumulators = []
        share.letGo()
        try merge?.rest()
        return true
    }

    override func take(_ document: Document) throws(QueryError) {
        let found = fields.places(in: document)
        if found.passed >= 64 { try WorkMeter.pass(found.passed >> 2) }
        let id = try id(of: document, found)
        let width = columns.count
        // A few accumulators are within what each document counts for.
        if width > 4 { try WorkMeter.pass(4 * width) }
        if document.byteCount > 1 << 10 { try WorkMeter.pass(over: id, under: collation) }
        let place = try place(of: id)
        let count = specification.takesCounted ? EqualDocuments.count(of: document) : weight
        let (columns, accumulators) = (columns, accumulators)
        let own = accumulators.span.extracting(place * width..<(place + 1) * width)
        try add(document, found, count, to: own, columns.span)
        try holdOrSpill()
    }

    /// Takes the rows of a batch, one accumulator after the other. Groups may be spilled in between, since each
    /// accumulator merges its partial results by itself.
    ///
    /// - Precondition: a ``ColumnPlan`` for this stage has made the batch.
    func take(_ batch: ColumnBatch) throws(QueryError) {
        guard let batchColumns else { preconditionFailure("no plan gives batches to this stage") }
        let keys = try ClassValues(batchColumns.id, in: batch)
        let groups = try keys.classesOfEqualKeys()
        var known = [Int](repeating: -1, count: groups.count)
        func place(ofRow row: Int) throws(QueryError) -> Int {
            if known[groups[row]] < 0 {
                let id = try keys.compute(row).flatMap { $0.isNullish ? nil : $0 }
                try WorkMeter.pass(over: id, under: collation)
                known[groups[row]] = try self.place(of: id ?? .null)
            }
            return known[groups[row]]
        }
        func makeRoom() throws(QueryError) {
            try holdOrSpill()
            if ids.isEmpty { known = known.map { _ in -1 } }
        }
        for (row, _) in groups.members {
            _ = try place(ofRow: row)
            try makeRoom()
        }
        for (index, column) in specification.accumulators.enumerated() {
            let values = try ClassValues(batchColumns.inputs[index], in: batch)
            let additions =
                column.isOrderless ? groups.divided(by: values.classes).members : batch.rows.map { (Int($0), 1) }
            for (row, times) in additions {
                try WorkMeter.count()
                let group = try place(ofRow: row)
                let accumulator = accumulators[group * columns.count + index]
                let before = accumulator.byteCount
                try accumulator.add(try values.value(ofRow: row), times: times)
                guard accumulator.byteCount != before else { continue }
                bytes += accumulator.byteCount - before
                try makeRoom()
            }
        }
    }

    /// The number of the group with an id, which is made if there is none.
    @inline(__always)
    private func place(of id: Value) throws(QueryError) -> Int {
        let before = places.byteCount
        let (number, isNew) = places.insert(id)
        guard isNew else { return number }
        ids.append(id.compacted())
        for column in specification.accumulators { accumulators.append(try column.makeAccumulator(group: id)) }
        bytes += MemorySize.of(id) + places.byteCount - before + 32 + columns.count * 96
        return number
    }

    @inline(__always)
    private func holdOrSpill() throws(QueryError) {
        guard bytes <= bytesMax else { return try spillGroups() }
        do throws(QueryError) { try share.hold(bytes) } catch {
            // Others hold what this one may not.
            guard spill != nil, bytes > DocumentSorter.spilledBytesMin else { throw error }
            try spillGroups()
        }
    }

    @inline(__always)
    private func id(of document: Document, _ found: FieldFinder.Places) throws(QueryError) -> Value {
        let value: Value?
        if case .field(let number) = idSource {
            value = found.value(number, in: document)
        } else {
            value = try specification.id.evaluate(document)
        }
        guard let value else { return .null }
        // Undefined and null are one group.
        return !isMerge && value.isNullish ? .null : value
    }

    /// Hands a document to the accumulators of its group, one for each column.
    @inline(__always)
    private func add(
        _ document: Document, _ found: FieldFinder.Places, _ count: Int, to accumulators: Span<Accumulator>,
        _ columns: Span<Column>
    ) throws(QueryError) {
        for index in columns.indices {
            let accumulator = accumulators[index]
            let before = accumulator.byteCount
            switch columns[index].source {
            case .field(let number): try accumulator.add(found.value(number, in: document), times: count)
            case .integer(let number): try accumulator.add(.int32(number), times: count)
            case .expression: try add(document, count, to: accumulator, at: index)
            }
            guard columns[index].grows else { continue }
            bytes += accumulator.byteCount - before
            // One document may give each of thousands of accumulators a large value.
            if bytes > Pipeline.documentBytesMax, bytes / 3 > bytesMax {
                throw spill == nil ? Self.memoryExceeded("$group", bytesMax) : groupTooLarge
            }
        }
    }

    @inline(never)
    private func add(
        _ document: Document, _ count: Int, to accumulator: Accumulator, at index: Int
    ) throws(QueryError) {
        let column = specification.accumulators[index]
        guard isMerge else { return try accumulator.add(try column.input(of: document), times: count) }
        if let partial = document[column.name] { try accumulator.merge(partial) }
    }

    /// Writes partial results of all groups out, and forgets them.
    private func spillGroups() throws(QueryError) {
        guard let spill else { throw Self.memoryExceeded("$group", bytesMax) }
        guard !ids.isEmpty else { return }
        let width = specification.accumulators.count
        let run = try spill.makeRun()
        for place in try places.sortedNumbers() {
            var builder = DocumentBuilder()
            builder.append("i", ids[place])
            builder.appendArray("p") { partials in
                for index in 0..<width { partials.append(accumulators[place * width + index].partial()) }
            }
            try run.append(builder.finish())
        }
        places = ValueTable(collation)
        ids = []
        accumulators = []
        bytes = 0
        share.letGo()
        if runs == nil {
            runs = SpilledRuns(in: spill, by: { Value.compare($0, $1) < 0 }) {
                [collation] (document) throws(QueryError) in
                let id = document["i"] ?? .null
                return collation?.folded(id) ?? id
            }
        }
        try runs?.add(run)
    }

    /// The next group, of all that the runs have of it.
    private func nextMerged() throws(QueryError) -> Document? {
        guard let key = try merge?.nextKey() else { return nil }
        ids = []
        accumulators = []
        while let next = try merge?.nextKey(), Value.compare(next, key) == 0, let found = try merge?.next() {
            if ids.isEmpty {
                let id = found["i"] ?? .null
                ids = [id]
                for accumulator in specification.accumulators {
                    accumulators.append(try accumulator.makeAccumulator(group: id))
                }
            }
            for (accumulator, partial) in zip(accumulators, found["p"]?.asArray ?? []) {
                try accumulator.merge(partial)
            }
            let held = accumulators.reduce(0) { $0 + $1.byteCount }
            guard held <= bytesMax else { throw groupTooLarge }
            try share.hold(held)
        }
        return group(0)
    }

    private var groupTooLarge: QueryError {
        QueryError(
            .exceededMemoryLimit,
            "$group used too much memory and cannot spill to disk: one group exceeds \(bytesMax) bytes")
    }

    private func group(_ place: Int) -> Document {
        let width = specification.accumulators.count
        var builder = DocumentBuilder()
        builder.append("_id", ids[place])
        for index in 0..<width {
            let accumulator = accumulators[place * width + index]
            let value = specification.role == .partial ? accumulator.partial() : accumulator.result()
            builder.append(specification.accumulators[index].name, value)
        }
        return builder.finish()
    }
}
