import Algorithms
import CairnBSON

/// An expression, a condition or an accumulator's input as it is computed from columns.
///
/// What looks at one field is asked about the entries of that field's dictionary. An operator on several fields takes
/// such results as its operands: so `$price` is read once for each price, in however many pairs with `$quantity`, and
/// no document is made of the two.
struct ColumnExpression: Sendable {
    fileprivate enum Form: Sendable {
        /// Asked about a document that has the columns of a row.
        case whole(@Sendable (Document) throws(QueryError) -> Value?)
        /// Its ``ExpressionNode/column(_:)``s stand for the operands.
        case composed(ExpressionNode, operands: [ColumnExpression])
    }

    /// Each keeps a value for every entry of a dictionary.
    private static let operandsMax = 8

    /// The columns that it looks at.
    let paths: [ColumnPath]
    fileprivate let form: Form
    /// Whether it is a field as it is, whose values differ where its classes do.
    fileprivate private(set) var isField = false

    private init?(_ paths: ColumnPaths?, _ evaluate: @escaping @Sendable (Document) throws(QueryError) -> Value?) {
        guard let paths else { return nil }
        (self.paths, form) = (paths.paths, .whole(evaluate))
    }

    /// Nil where it looks at whole documents or at very many fields, or depends on chance.
    init?(_ program: ExpressionProgram) {
        var operands: [ExpressionNode] = []
        let node = Self.separating(program.node, into: &operands)
        guard (2...Self.operandsMax).contains(operands.count) else {
            self.init(whole: program)
            return
        }
        let parts = operands.compactMap { ColumnExpression(whole: ExpressionProgram($0, within: program)) }
        guard parts.count == operands.count else { return nil }
        self.init(paths: Array(parts.flatMap(\.paths).uniqued()), form: .composed(node, operands: parts))
    }

    private init(paths: [ColumnPath], form: Form) { (self.paths, self.form) = (paths, form) }

    private init?(whole program: ExpressionProgram) {
        self.init(ColumnPaths(of: program)) { (document) throws(QueryError) in try program.evaluate(document) }
        if case .field = program.node { isField = true }
    }

    init?(_ accumulator: AccumulatorSpecification) {
        if let plain = accumulator.plainInput {
            self.init(plain)
        } else {
            self.init(ColumnPaths(of: accumulator)) { (document) throws(QueryError) in
                try accumulator.input(of: document)
            }
        }
    }

    /// The conditions of a filter, each of which is truthy where it holds.
    static func conditions(of filter: Filter) -> [ColumnExpression]? {
        let nodes = filter.isAlwaysTrue ? [] : filter.node.conjuncts
        let conditions = nodes.compactMap { node -> ColumnExpression? in
            if case .expression(let program) = node { return ColumnExpression(program) }
            return ColumnExpression(ColumnPaths(of: node)) { (document) throws(QueryError) in
                .some(.bool(try node.matches(document)))
            }
        }
        return conditions.count == nodes.count ? conditions : nil
    }

    /// The expression with a reference in the place of each largest part that looks at one field, or binds variables.
    private static func separating(_ node: ExpressionNode, into operands: inout [ExpressionNode]) -> ExpressionNode {
        guard !node.isConstant, operands.count <= operandsMax else { return node }
        var field: FieldPath?
        if !node.looks(onlyAt: &field), let outer = node.mappingOperands({ separating($0, into: &operands) }) {
            return outer
        }
        operands.append(node)
        return .column(operands.count - 1)
    }
}

extension ExpressionNode {
    /// Whether all fields that it names are one, which is `field` if that is set.
    fileprivate func looks(onlyAt field: inout FieldPath?) -> Bool {
        guard case .field(let path) = self else { return operands.allSatisfy { $0.looks(onlyAt: &field) } }
        if field == nil { field = path }
        return field == path
    }

    /// Whether it only puts columns and constants side by side, so that each is evaluated for every row.
    fileprivate var isTuple: Bool {
        switch self {
        case .object, .array: operands.allSatisfy(\.isTuple)
        case .column: true
        default: isConstant
        }
    }

    /// Nil for a form whose operands cannot be evaluated by themselves.
    fileprivate func mappingOperands(_ map: (ExpressionNode) -> ExpressionNode) -> ExpressionNode? {
        switch self {
        case .object(let fields): .object(fields.map { ($0.name, map($0.node)) })
        case .array(let nodes): .array(nodes.map(map))
        case .unary(let function, let node): .unary(function, map(node))
        case .binary(let function, let left, let right): .binary(function, map(left), map(right))
        case .nary(let function, let nodes): .nary(function, nodes.map(map))
        case .and(let nodes): .and(nodes.map(map))
        case .or(let nodes): .or(nodes.map(map))
        case .condition(let test, let then, let other): .condition(map(test), then: map(then), otherwise: map(other))
        case .firstNonNull(let nodes): .firstNonNull(nodes.map(map))
        default: nil
        }
    }
}

/// What a ``ColumnExpression`` gives for each class of a batch's rows, computed when the first of them asks.
final class ClassValues {
    /// A larger value is computed for each row, so that a batch holds little.
    private static let keptBytesMax = 256

    let classes: RowClasses
    private let form: ColumnExpression.Form
    private var frame = ExpressionFrame(root: Document(), slotCount: 0, seed: 0)
    /// For each class, one more than the place of its value; 0 while that is not known.
    private var places: [UInt16]
    private var values: [Value?] = []

    init(_ expression: ColumnExpression, in batch: ColumnBatch) throws(QueryError) {
        (classes, form) = (try batch.classes(by: expression.paths), expression.form)
        places = Array(repeating: 0, count: classes.count)
        guard case .composed(_, let operands) = form else { return }
        frame.columns = try operands.map { (operand) throws(QueryError) in try ClassValues(operand, in: batch) }
    }

    func value(ofRow row: Int) throws(QueryError) -> Value? {
        let code = classes[row]
        if places[code] > 0 { return values[Int(places[code]) - 1] }
        let value = try compute(row)
        if ExpressionFrame.size(value) <= Self.keptBytesMax {
            values.append(value)
            places[code] = UInt16(values.count)
        }
        return value
    }

    /// As ``value(ofRow:)``, for one who asks once about each class.
    func compute(_ row: Int) throws(QueryError) -> Value? {
        switch form {
        case .whole(let evaluate): return try evaluate(classes.document(row))
        case .composed(let node, _):
            try WorkMeter.count(2)
            frame.row = row
            return try node.evaluate(&frame)
        }
    }

    /// Classes whose rows have equal values, as a `$group` compares them. A key like `{sensor, hour}` has a class for
    /// each sensor and instant, and far fewer once the instants of one hour are one.
    func classesOfEqualKeys() throws(QueryError) -> RowClasses {
        guard case .composed(let node, let operands) = form, node.isTuple else { return classes }
        var product: RowClasses?
        for (operand, values) in zip(operands, frame.columns) {
            let own = operand.isField ? values.classes : try values.classesOfEqualValues()
            product = product?.divided(by: own) ?? own
        }
        return product ?? classes
    }

    private func classesOfEqualValues() throws(QueryError) -> RowClasses {
        var (table, firsts) = (ValueTable(nil), [UInt16]())
        var successors = (0..<classes.count).map { UInt16($0) }
        for (row, _) in classes.members {
            guard let value = try value(ofRow: row), places[classes[row]] > 0 else { continue }
            let (number, isNew) = table.insert(value)
            if isNew { firsts.append(UInt16(classes[row])) }
            successors[classes[row]] = firsts[number]
        }
        return classes.merged(into: successors)
    }
}

/// The columns of a `$group`.
struct GroupColumns {
    let id: ColumnExpression
    /// One for each accumulator.
    let inputs: [ColumnExpression]

    var paths: [ColumnPath] { id.paths + inputs.flatMap(\.paths) }

    /// Nil unless the stage takes stored documents, and columns have all that it looks at.
    init?(_ group: GroupSpecification) {
        guard group.role == .whole || group.role == .partial, !group.takesCounted, let id = ColumnExpression(group.id)
        else { return nil }
        self.id = id
        inputs = group.accumulators.compactMap { ColumnExpression($0) }
        guard inputs.count == group.accumulators.count else { return nil }
    }
}
