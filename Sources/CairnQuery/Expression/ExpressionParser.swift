import CairnBSON

/// Turns an expression as BSON into an ``ExpressionNode``.
struct ExpressionParser {
    /// Nesting beyond which an expression is refused.
    static let depthMax = 150

    var scope: VariableScope
    /// Numbers the places of `$rand`.
    private var randomCount: UInt64 = 0

    init(scope: VariableScope) { self.scope = scope }

    mutating func parse(_ value: Value) throws(QueryError) -> ExpressionNode {
        scope.depth += 1
        defer { scope.depth -= 1 }
        guard scope.depth <= Self.depthMax else {
            throw QueryError(.failedToParse, "expression is nested more than \(Self.depthMax) levels deep")
        }
        switch value {
        case .string(let text):
            guard text.utf8.first == 0x24 else { return .constant(value) }
            return try path(text.string)
        case .document(let document): return try parse(document)
        case .array(let array):
            var nodes: [ExpressionNode] = []
            for element in array { nodes.append(try parse(element)) }
            return Self.literal(nodes, writtenIn: array.document.byteCount) ?? folded(.array(nodes), nodes)
        case .undefined: return .constant(.null)
        default: return .constant(value)
        }
    }

    /// An array of constants, however long, unless they are more than their text: to make it costs less than to read
    /// that did.
    private static func literal(_ nodes: [ExpressionNode], writtenIn bytes: Int) -> ExpressionNode? {
        guard nodes.allSatisfy(\.isConstant), nodes.reduce(0, { $0 + $1.constantBytes }) <= bytes else { return nil }
        var array = ArrayBuilder(capacity: bytes)
        for case .constant(let value) in nodes { array.append(value ?? .null) }
        return .constant(.array(array.finish()))
    }

    /// `$a.b`, `$$variable` or `$$variable.a.b`.
    private func path(_ text: String) throws(QueryError) -> ExpressionNode {
        guard text.utf8.starts(with: "$$".utf8) else {
            let name = String(Substring(text.utf8.dropFirst()))
            guard !name.isEmpty else {
                throw QueryError(ErrorCode(16872), "'$' by itself is not a valid FieldPath")
            }
            guard scope.context.hasDocument || scope.current != nil else {
                throw QueryError(ErrorCode(4_890_500), "the 'let' of a command has no document, so no field '\(name)'")
            }
            let path = try Self.fieldPath(name)
            // A field is one of CURRENT, which a user may bind anew.
            return scope.current.map { .variable(slot: $0, path: path) } ?? .field(path)
        }
        let parts = String(Substring(text.utf8.dropFirst(2))).splitAtDots(maxSplits: 1)
        let name = String(parts[0])
        guard !name.isEmpty else { throw QueryError(.failedToParse, "empty variable names are not allowed") }
        let tail: FieldPath?
        if parts.count == 2 {
            tail = try Self.fieldPath(String(parts[1]))
        } else {
            tail = nil
        }
        switch scope.lookup(name) {
        case .constant(let value):
            guard let tail, let value else { return .constant(value) }
            return .constant(try tail.descend(into: value, from: 0))
        case .late(let value):
            let node = ExpressionNode.nary({ _ in value() }, [])
            return tail.map { .fieldOf(node, $0) } ?? node
        case .root where tail == nil && scope.context.measure != nil:
            return .unary({ $0?.asDocument.map { .document(Measure.removing(from: $0)) } }, .root)
        case .root: return tail.map(ExpressionNode.field) ?? .root
        case .slot(let slot): return .variable(slot: slot, path: tail)
        case nil:
            if name == "SEARCH_META" || name == "JS_SCOPE" || name == "IS_MR" {
                throw QueryError(ErrorCode(51144), "Builtin variable '$$\(name)' is not available")
            }
            if name.first?.isUppercase != true { try VariableScope.checkUserName(name) }
            throw QueryError(ErrorCode(17276), "Use of undefined variable: \(name)")
        }
    }

    /// The fields of a DBRef, the only names with a dollar that paths may contain.
    private static let referenceFields: [BSONString] = ["$id", "$ref", "$db"]

    /// A path as expressions take it: components are neither empty nor start with `$`, those of a DBRef excepted.
    static func fieldPath(_ name: String) throws(QueryError) -> FieldPath {
        if name.hasSuffix(".") { throw QueryError(ErrorCode(40353), "FieldPath must not end with a '.'.") }
        let path = try FieldPath(name)
        for component in path.components
        where component.name.utf8.first == 0x24 && !referenceFields.contains(component.name) {
            throw QueryError(
                .dollarFieldPathComponent,
                "FieldPath field names may not start with '$'. Consider using $getField or $setField.")
        }
        return path
    }

    private mutating func parse(_ document: Document) throws(QueryError) -> ExpressionNode {
        if let first = document.first, first.name.utf8.first == 0x24 {
            let name = first.name.string
            guard document.count == 1 else {
                throw QueryError(
                    ErrorCode(15983),
                    "an expression specification must contain exactly one field, the name of the expression. Found "
                        + "\(document.count) fields in \(brief: document)")
            }
            guard let parse = ExpressionOperators.table[name] else {
                throw QueryError(.invalidPipelineOperator, "Unrecognized expression '\(name)'")
            }
            return try parse(&self, first.value, name)
        }
        var fields: [(name: BSONString, node: ExpressionNode)] = []
        var names: Set<BSONString> = []
        for element in document {
            let name = element.name
            if name.utf8.first == 0x24 {
                throw QueryError(
                    .dollarFieldPathComponent,
                    "FieldPath field names may not start with '$'. Consider using $getField or $setField.")
            }
            if name.isEmpty {
                throw QueryError(.emptyFieldPathComponent, "FieldPath field names may not be empty strings.")
            }
            if name.utf8.contains(0x2E) {
                throw QueryError(
                    ErrorCode(16412),
                    "FieldPath field names may not contain '.'. Consider using $getField or $setField.")
            }
            if !names.insert(name).inserted {
                throw QueryError(
                    ErrorCode(16406), "duplicate field name specified in object literal: \(brief: document)")
            }
            fields.append((name, try parse(element.value)))
        }
        return folded(.object(fields), fields.map(\.node))
    }

    // MARK: Shapes that operators share

    /// The operands of an operator that takes a list, or one operand without brackets.
    mutating func operands(
        _ value: Value, _ name: String, min least: Int, max most: Int?
    ) throws(QueryError) -> [ExpressionNode] {
        var nodes: [ExpressionNode] = []
        if case .array(let array) = value {
            for element in array { nodes.append(try parse(element)) }
        } else {
            nodes.append(try parse(value))
        }
        guard nodes.count >= least, nodes.count <= most ?? .max else {
            if least == most {
                throw QueryError(
                    ErrorCode(16020),
                    "Expression \(name) takes exactly \(least) arguments. \(nodes.count) were passed in.")
            }
            throw QueryError(
                ErrorCode(28667),
                "Expression \(name) takes at least \(least) arguments, and at most \(most.map(String.init) ?? "any number"), but "
                    + "\(nodes.count) were passed in.")
        }
        return nodes
    }

    /// The operands of an operator that takes a document, in the order of `names`; one that is absent is nil.
    mutating func named(
        _ value: Value, _ name: String, _ names: [String], required: Int, codes: ArgumentCodes = ArgumentCodes()
    ) throws(QueryError) -> [ExpressionNode?] {
        let document = try fields(value, name, names, required: required, codes: codes)
        var nodes: [ExpressionNode?] = Array(repeating: nil, count: names.count)
        for element in document {
            if let index = names.firstIndex(of: element.name.string) { nodes[index] = try parse(element.value) }
        }
        return nodes
    }

    /// The raw fields of an operator's document: no unknown ones, and the first `required` of `names`.
    func fields(
        _ value: Value, _ name: String, _ names: [String], required: Int = 0, codes: ArgumentCodes = ArgumentCodes()
    ) throws(QueryError) -> Document {
        guard case .document(let document) = value else {
            throw QueryError(
                codes.notObject, "\(name) only supports an object as its argument, found: \(value.type.alias)")
        }
        for element in document where !names.contains(element.name.string) {
            throw QueryError(codes.unknown, "Unrecognized argument to \(name): \(element.name)")
        }
        for index in 0..<required where !document.contains(names[index]) {
            throw QueryError(codes.missing(index), "Missing '\(names[index])' parameter to \(name)")
        }
        return document
    }

    /// Steps that the evaluation of a constant may take while an expression is parsed, and bytes that it may come to: a short
    /// text must not make a parser work for long or hold much.
    private static let foldingStepsMax = 4_096
    private static let foldedBytesMax = 1_024
    /// Constants that take more, after which no other is tried.
    private static let unfoldedMax = 16

    /// Computes at once what depends on no document. What fails, takes long or grows is left until it is reached.
    mutating func folded(_ node: ExpressionNode, _ operands: [ExpressionNode]) -> ExpressionNode {
        guard scope.unfoldedCount < Self.unfoldedMax, operands.allSatisfy(\.isConstant) else { return node }
        let meter = WorkMeter(steps: Self.foldingStepsMax)
        let (folded, stepsLeft) = meter.run { () -> (Value??, Int) in
            var frame = ExpressionFrame(root: Document(), slotCount: scope.slotCount, seed: 0)
            return (try? node.evaluate(&frame) as Value??, meter.stepsLeft)
        }
        guard let value = folded else {
            scope.unfoldedCount += 1
            return node
        }
        // Many constants are work too. If the parser's run is over, it ends with the next thing that is counted.
        try? WorkMeter.count(Self.foldingStepsMax - stepsLeft)
        let size = ExpressionFrame.size(value)
        let given = operands.reduce(0) { $0 + $1.constantBytes }
        return size <= max(Self.foldedBytesMax, given) ? .constant(value) : node
    }

    mutating func nextRandom() -> ExpressionNode {
        randomCount += 1
        return .random(salt: randomCount)
    }
}
