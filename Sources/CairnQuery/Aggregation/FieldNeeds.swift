import CairnBSON

/// Which fields of its documents a pipeline looks at, so that the others need not travel.
///
/// What travels are whole fields of the top level; an index may have the paths themselves. A field to which a stage gives a
/// value is needed too, unless the place of fields makes no difference: where the document has it already, there the value stands.
struct FieldNeeds {
    /// The names, in the order in which they were met.
    private(set) var names: [BSONString] = []
    private var known: Set<BSONString> = []
    /// The same to the end of each path.
    private(set) var paths: Set<FieldPath> = []
    /// Fields that a stage has given a value by now, so that no more than their place is left of what the input had there.
    private var given: [BSONString] = []

    private enum Verdict {
        /// What the stage does not name goes on to the next.
        case passesOthers
        /// Nothing of the input goes on but through what the stage names.
        case makesAnew
        case needsEverything
    }

    /// More than this is not worth naming.
    private static let namesMax = 64

    private init() {}

    /// What the steps need of the documents that are put in; nil for all of it.
    static func of(_ steps: some Sequence<Pipeline.Step>) -> FieldNeeds? {
        var needs = FieldNeeds()
        for step in steps {
            switch needs.take(step.stage) {
            case .passesOthers: guard needs.names.count <= namesMax else { return nil }
            case .makesAnew:
                if case .group = step.stage {} else { needs.needPlaces() }
                return needs.names.count <= namesMax ? needs : nil
            case .needsEverything: return nil
            }
        }
        return nil
    }

    /// The stage that leaves what is needed.
    ///
    /// - Parameter withID: whether `_id` stays in any case.
    func projection(withID: Bool) -> Document {
        var builder = DocumentBuilder()
        for name in names { builder.append(name, .int32(1)) }
        if !known.contains("_id"), !withID || names.isEmpty { builder.append("_id", .int32(0)) }
        // `$project` takes no specification that keeps nothing.
        return ["$project": .document(names.isEmpty ? ["_id": 1] : builder.finish())]
    }

    private mutating func need(_ path: FieldPath) {
        guard !given.contains(path.head) else { return }
        paths.insert(path)
        if known.insert(path.head).inserted { names.append(path.head) }
    }

    private mutating func need(named path: BSONString) { need(FieldPath(unchecked: path.string)) }

    private mutating func needPlaces() {
        let names = given
        given = []
        for name in names { need(named: name) }
    }

    private mutating func take(_ stage: Stage) -> Verdict {
        switch stage {
        case .limit, .skip, .sample: return .passesOthers
        case .match(let filter): return need(filter: filter.source) ? .passesOthers : .needsEverything
        case .sort(let order, _):
            for field in order.fields { need(field.path) }
            return .passesOthers
        case .unwind(let unwind):
            need(unwind.path)
            if let index = unwind.indexPath { need(named: index.head) }
            return .passesOthers
        case .lookup(let lookup):
            if let fields = lookup.fields { need(fields.local) }
            for (_, value) in lookup.variables where !need(value.node) { return .needsEverything }
            give(lookup.output)
            return .passesOthers
        case .graphLookup(let search):
            guard need(search.startWith.node) else { return .needsEverything }
            give(search.output)
            return .passesOthers
        case .windowFields(let window): return need(window) ? .passesOthers : .needsEverything
        case .group(let group):
            let takesDocuments = group.role == .whole || group.role == .partial
            return takesDocuments && need(group.id, group.accumulators) ? .makesAnew : .needsEverything
        case .bucketAuto(let buckets):
            return need(buckets.groupBy, buckets.accumulators) ? .makesAnew : .needsEverything
        case .facet(let facets):
            for facet in facets {
                guard let needs = Self.of(facet.pipeline.steps) else { return .needsEverything }
                for path in needs.paths.sorted() { need(path) }
            }
            return .makesAnew
        case .transform(.replaceRoot(let expression, _)):
            return need(expression.node) ? .makesAnew : .needsEverything
        case .transform(.tree(let tree)): return take(tree)
        case .transform(.project(let projection)): return projection.tree.map { take($0) } ?? .passesOthers
        default: return .needsEverything
        }
    }

    private mutating func give(_ output: FieldPath) {
        if output.components.count == 1 { given.append(output.head) } else { need(named: output.head) }
    }

    private mutating func need(_ key: ExpressionProgram, _ accumulators: [AccumulatorSpecification]) -> Bool {
        for part in accumulators.flatMap(\.order) { need(part.path) }
        return need(key.node) && accumulators.allSatisfy { need($0.input.node) }
    }

    private mutating func need(_ window: WindowFieldsSpecification) -> Bool {
        for field in window.order?.fields ?? [] { need(field.path) }
        for output in window.outputs {
            need(named: output.path.head)
            guard case .accumulate(let accumulator, _) = output.function else { continue }
            for part in accumulator.order { need(part.path) }
        }
        let expressions = [window.partitionBy] + window.outputs.map(\.function.input)
        return expressions.allSatisfy { $0.map { need($0.node) } ?? true }
    }

    private mutating func take(_ tree: ProjectionTree) -> Verdict {
        for (name, node) in zip(tree.names, tree.nodes) {
            switch node {
            case .exclude: continue
            case .value(let expression):
                guard need(expression.node) else { return .needsEverything }
                // An inclusion puts what it computes behind what it keeps.
                if tree.keepsOthers { need(named: name) }
            case .tree(let inner):
                need(named: name)
                guard needExpressions(of: inner) else { return .needsEverything }
            case .include, .slice, .elementMatch: need(named: name)
            }
        }
        return tree.keepsOthers ? .passesOthers : .makesAnew
    }

    private mutating func needExpressions(of tree: ProjectionTree) -> Bool {
        for node in tree.nodes {
            switch node {
            case .value(let expression): guard need(expression.node) else { return false }
            case .tree(let inner): guard needExpressions(of: inner) else { return false }
            default: continue
            }
        }
        return true
    }

    /// - Returns: false when the filter may look at anything.
    private mutating func need(filter: Document) -> Bool {
        for element in filter {
            let name = element.name.string
            switch name {
            case "$and", "$or", "$nor":
                for branch in element.value.asArray ?? [] {
                    guard let branch = branch.asDocument, need(filter: branch) else { return false }
                }
            case "$comment": continue
            default:
                guard !name.hasPrefix("$") else { return false }
                need(named: element.name)
            }
        }
        return true
    }

    /// - Returns: false when the expression needs whole documents.
    private mutating func need(_ node: ExpressionNode) -> Bool {
        switch node {
        case .root: return false
        case .field(let path):
            need(path)
            return true
        default: return node.operands.allSatisfy { need($0) }
        }
    }
}

extension ExpressionNode {
    /// Whether it has the same value whenever it is evaluated on the same document.
    var isDeterministic: Bool {
        if case .random = self { return false }
        return operands.allSatisfy(\.isDeterministic)
    }

    /// The expressions that it is made of.
    var operands: [ExpressionNode] {
        switch self {
        case .constant, .root, .field, .variable, .random, .column: []
        case .fieldOf(let node, _), .unary(_, let node), .sortArray(let node, _): [node]
        case .object(let fields): fields.map(\.node)
        case .array(let nodes), .nary(_, let nodes), .and(let nodes), .or(let nodes), .firstNonNull(let nodes): nodes
        case .binary(_, let left, let right): [left, right]
        case .condition(let condition, let then, let otherwise): [condition, then, otherwise]
        case .branches(let branches, let otherwise):
            branches.flatMap { [$0.when, $0.then] } + (otherwise.map { [$0] } ?? [])
        case .bind(let variables, let body): variables.map(\.node) + [body]
        case .map(let input, _, let body): [input, body]
        case .filter(let input, _, let condition, let limit): [input, condition] + (limit.map { [$0] } ?? [])
        case .reduce(let input, let initial, _, _, let body): [input, initial, body]
        }
    }
}
