import CairnBSON

/// A compiled aggregation expression. Nil stands for a missing value everywhere.
indirect enum ExpressionNode: Sendable {
    typealias Unary = @Sendable (Value?) throws(QueryError) -> Value?
    typealias Binary = @Sendable (Value?, Value?) throws(QueryError) -> Value?
    typealias Nary = @Sendable ([Value?]) throws(QueryError) -> Value?

    case constant(Value?)
    case root
    case field(FieldPath)
    case variable(slot: Int, path: FieldPath?)
    /// A path into whatever value an expression gives.
    case fieldOf(ExpressionNode, FieldPath)
    case object([(name: BSONString, node: ExpressionNode)])
    case array([ExpressionNode])
    case unary(Unary, ExpressionNode)
    case binary(Binary, ExpressionNode, ExpressionNode)
    case nary(Nary, [ExpressionNode])
    case and([ExpressionNode])
    case or([ExpressionNode])
    case condition(ExpressionNode, then: ExpressionNode, otherwise: ExpressionNode)
    case branches([(when: ExpressionNode, then: ExpressionNode)], otherwise: ExpressionNode?)
    case firstNonNull([ExpressionNode])
    case bind([(slot: Int, node: ExpressionNode)], in: ExpressionNode)
    case map(input: ExpressionNode, slot: Int, in: ExpressionNode)
    case filter(input: ExpressionNode, slot: Int, condition: ExpressionNode, limit: ExpressionNode?)
    case reduce(input: ExpressionNode, initial: ExpressionNode, valueSlot: Int, thisSlot: Int, in: ExpressionNode)
    case sortArray(input: ExpressionNode, by: ArrayOrder)
    case random(salt: UInt64)
    /// An operand of a ``ColumnExpression``, by its number.
    case column(Int)

    func evaluate(_ frame: inout ExpressionFrame) throws(QueryError) -> Value? {
        switch self {
        case .constant(let value): return value
        case .root: return .document(frame.root)
        case .field(let path): return try path.value(in: frame.root)
        case .column(let number): return try frame.columns[number].value(ofRow: frame.row)
        case .variable(let slot, let path):
            guard let path else { return frame.slots[slot] }
            guard let value = frame.slots[slot] else { return nil }
            return try path.descend(into: value, from: 0)
        case .fieldOf(let node, let path):
            guard let value = try node.evaluate(&frame) else { return nil }
            return try path.descend(into: value, from: 0)
        case .object(let fields):
            try WorkMeter.pass(fields.count)
            var builder = DocumentBuilder()
            var held = 0
            for (name, node) in fields {
                if let value = try node.evaluate(&frame) {
                    builder.append(name, value)
                    try frame.grow(&held, to: builder.byteCount)
                }
            }
            frame.release(held)
            try frame.count(bytes: builder.byteCount)
            return .document(builder.finish())
        case .array(let nodes):
            try WorkMeter.pass(nodes.count)
            var builder = ArrayBuilder()
            var held = 0
            for node in nodes {
                builder.append(try node.evaluate(&frame) ?? .null)
                try frame.grow(&held, to: builder.byteCount)
            }
            frame.release(held)
            try frame.count(bytes: builder.byteCount)
            return .array(builder.finish())
        case .unary(let function, let operand):
            let value = try operand.evaluate(&frame)
            try frame.prepareOperator(on: ExpressionFrame.size(value))
            return try frame.checked(try function(value))
        case .binary(let function, let left, let right):
            let first = try left.evaluate(&frame)
            let size = ExpressionFrame.size(first)
            try frame.hold(size)
            let second = try right.evaluate(&frame)
            frame.release(size)
            try frame.prepareOperator(on: size + ExpressionFrame.size(second))
            return try frame.checked(try function(first, second))
        case .nary(let function, let operands):
            try WorkMeter.pass(operands.count)
            var values: [Value?] = []
            values.reserveCapacity(operands.count)
            var size = 0
            for operand in operands {
                let value = try operand.evaluate(&frame)
                let bytes = ExpressionFrame.size(value)
                try frame.hold(bytes)
                size += bytes
                values.append(value)
            }
            frame.release(size)
            try frame.prepareOperator(on: size)
            return try frame.checked(try function(values))
        case .and(let nodes):
            try frame.count(nodes.count)
            for node in nodes where try !(node.evaluate(&frame)?.isTruthy ?? false) { return false }
            return true
        case .or(let nodes):
            try frame.count(nodes.count)
            for node in nodes where try node.evaluate(&frame)?.isTruthy ?? false { return true }
            return false
        case .condition(let condition, let then, let otherwise):
            let holds = try condition.evaluate(&frame)?.isTruthy ?? false
            return try (holds ? then : otherwise).evaluate(&frame)
        case .branches(let branches, let otherwise):
            try WorkMeter.pass(branches.count)
            for (when, then) in branches where try when.evaluate(&frame)?.isTruthy ?? false {
                return try then.evaluate(&frame)
            }
            guard let otherwise else {
                throw QueryError(
                    ErrorCode(40066),
                    "$switch could not find a matching branch for an input, and no default was specified.")
            }
            return try otherwise.evaluate(&frame)
        case .firstNonNull(let nodes):
            try WorkMeter.pass(nodes.count)
            for node in nodes.dropLast() {
                if let value = try node.evaluate(&frame), !value.isNullish { return value }
            }
            return try nodes[nodes.count - 1].evaluate(&frame)
        default: return try evaluateBinding(&frame)
        }
    }

    /// The forms that bind variables, apart from the others so that those need little stack.
    private func evaluateBinding(_ frame: inout ExpressionFrame) throws(QueryError) -> Value? {
        switch self {
        case .bind(let variables, let body):
            var size = 0
            try WorkMeter.pass(variables.count)
            for (slot, node) in variables {
                let value = try node.evaluate(&frame)
                let bytes = ExpressionFrame.size(value)
                try frame.hold(bytes)
                size += bytes
                frame.slots[slot] = value
            }
            let result = try body.evaluate(&frame)
            frame.release(size)
            for (slot, _) in variables { frame.slots[slot] = nil }
            return result
        case .map(let input, let slot, let body):
            guard let array = try Self.array(input, &frame, "$map", 16883, "input to $map must be an array not") else {
                return .null
            }
            let size = array.document.byteCount
            try frame.hold(size)
            var result = ArrayBuilder()
            var held = 0
            for element in array {
                frame.slots[slot] = element
                let value = try body.evaluate(&frame) ?? .null
                try frame.count(bytes: ExpressionFrame.size(value))
                result.append(value)
                try frame.grow(&held, to: result.byteCount)
            }
            frame.release(size + held)
            return .array(result.finish())
        case .filter(let input, let slot, let condition, let limit):
            guard let array = try Self.array(input, &frame, "$filter", 28651, "input to $filter must be an array not")
            else { return .null }
            var left = Int.max
            if let limit, let value = try limit.evaluate(&frame), !value.isNullish {
                guard let count = value.int32Exactly, count > 0 else {
                    throw QueryError(
                        ErrorCode(value.int32Exactly == nil ? 327_391 : 327_392),
                        "$filter: limit must be a positive integer of 32 bits, found \(brief: value)")
                }
                left = count
            }
            let size = array.document.byteCount
            try frame.hold(size)
            var result = ArrayBuilder()
            var held = 0
            for element in array where left > 0 {
                try frame.count()
                frame.slots[slot] = element
                if try condition.evaluate(&frame)?.isTruthy ?? false {
                    result.append(element)
                    try frame.grow(&held, to: result.byteCount)
                    left -= 1
                }
            }
            frame.release(size + held)
            return .array(result.finish())
        case .reduce(let input, let initial, let valueSlot, let thisSlot, let body):
            guard
                let array = try Self.array(
                    input, &frame, "$reduce", 40080, "$reduce requires that 'input' be an array, found:")
            else { return .null }
            let size = array.document.byteCount
            try frame.hold(size)
            var value = try initial.evaluate(&frame)
            var held = 0
            for element in array {
                frame.slots[valueSlot] = value
                frame.slots[thisSlot] = element
                value = try body.evaluate(&frame)
                let bytes = ExpressionFrame.size(value)
                try frame.count(bytes: bytes)
                try frame.grow(&held, to: bytes)
                try frame.checkDepth(value)
            }
            frame.release(size + held)
            return value
        case .sortArray(let input, let order):
            guard
                let array = try Self.array(
                    input, &frame, "$sortArray", 2_942_504,
                    "The input argument to $sortArray must be an array, but was of type:")
            else { return .null }
            try frame.prepareOperator(on: array.document.byteCount)
            var growth = Growth()
            let elements = try growth.elements(of: array)
            try growth.keep(elements.count * order.bytesOfKey)
            return try frame.checked(growth.array(of: order.sorted(elements, counting: WorkMeter.count(_:))))
        case .random(let salt): return .double(frame.random(salt: salt))
        default: preconditionFailure("not a binding form")
        }
    }

    private static func array(
        _ node: ExpressionNode, _ frame: inout ExpressionFrame, _ name: String, _ code: Int32, _ message: String
    ) throws(QueryError) -> BSONArray? {
        guard let value = try node.evaluate(&frame), !value.isNullish else { return nil }
        guard case .array(let array) = value else {
            throw QueryError(ErrorCode(code), "\(message) \(value.type.alias)")
        }
        return array
    }

    var isConstant: Bool {
        if case .constant = self { return true }
        return false
    }

    /// What a constant takes in memory, roughly; 0 for anything else.
    var constantBytes: Int {
        if case .constant(let value) = self { return ExpressionFrame.size(value) }
        return 0
    }
}

/// An expression with the number of variables it binds.
struct ExpressionProgram: Sendable {
    let node: ExpressionNode
    private let slotCount: Int
    private let seed: UInt64

    init(parsing value: Value, scope: inout VariableScope) throws(QueryError) {
        var parser = ExpressionParser(scope: scope)
        node = try parser.parse(value)
        scope = parser.scope
        slotCount = scope.slotCount
        seed = scope.context.randomSeed
    }

    /// The same with another expression, which binds no other variables.
    init(_ node: ExpressionNode, within program: ExpressionProgram) {
        (self.node, slotCount, seed) = (node, program.slotCount, program.seed)
    }

    @inline(__always)
    func evaluate(_ document: Document) throws(QueryError) -> Value? {
        // The common shapes need no frame.
        switch node {
        case .constant(let value): return value
        case .field(let path): return try path.value(in: document)
        case .root: return .document(document)
        default:
            var frame = ExpressionFrame(root: document, slotCount: slotCount, seed: seed)
            return try node.evaluate(&frame)
        }
    }

    /// The value with something in the slot of a variable that ``VariableScope/bind(_:)`` gave.
    func evaluate(_ document: Document, slot: Int, is value: Value) throws(QueryError) -> Value? {
        var frame = ExpressionFrame(root: document, slotCount: slotCount, seed: seed)
        frame.slots[slot] = value
        return try node.evaluate(&frame)
    }

    /// The name of the field whose value it is, if it is no more than that.
    var topLevelField: BSONString? {
        if case .field(let path) = node, path.components.count == 1 { return path.head }
        return nil
    }

    /// The value when it does not depend on the document.
    var constant: Value?? {
        if case .constant(let value) = node { return .some(value) }
        return nil
    }
}

/// An aggregation expression, parsed and checked once and evaluated on any number of documents.
public struct Expression: Sendable {
    let program: ExpressionProgram

    /// - Throws: code 168 for an operator that does not exist, or what MongoDB says about the operand at fault.
    public init(parsing value: Value, context: QueryContext = QueryContext()) throws(QueryError) {
        var scope = VariableScope(context)
        program = try ExpressionProgram(parsing: value, scope: &scope)
    }

    /// The value for one document; nil is missing.
    public func evaluate(_ document: Document) throws(QueryError) -> Value? { try program.evaluate(document) }
}
