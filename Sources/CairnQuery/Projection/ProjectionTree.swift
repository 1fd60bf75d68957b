import CairnBSON

/// What a projection does to the fields of one document, level by level.
///
/// `$project`, `$addFields`, `$unset` and the projection of `find` are all this tree; they differ in what happens to
/// fields that the tree does not name.
struct ProjectionTree: Sendable {
    indirect enum Node: Sendable {
        case include
        case exclude
        case value(ExpressionProgram)
        case slice(skip: Int, limit: Int?)
        case elementMatch(Predicate)
        case tree(ProjectionTree)
    }

    private var places = PlaceTable<BSONString>()
    private(set) var nodes: [Node] = []
    /// Whether fields that the tree does not name stay.
    var keepsOthers: Bool
    /// Whether something in here makes values that the document does not have.
    private(set) var computes = false
    /// Whether it does no more than to keep fields of the top level.
    private var onlyIncludes = true
    /// Up to so many names a walk that compares each element with all of them is the quickest.
    private static let fewNames = 16

    init(keepsOthers: Bool) { self.keepsOthers = keepsOthers }

    /// The names of the children, each at the place of its node.
    var names: [BSONString] { places.keys }

    /// The fields of the top level that it leaves of a document, when it does no more than that and they are few.
    var keptNames: [BSONString]? {
        onlyIncludes && !keepsOthers && names.count <= Self.fewNames ? names : nil
    }

    /// Puts a node at a dotted path.
    ///
    /// - Throws: code 31249 or 31250 when the path runs into another one.
    mutating func insert(_ node: Node, at path: FieldPath) throws(QueryError) {
        try insert(node, at: path.components[...], of: path)
    }

    private mutating func insert(
        _ node: Node, at components: ArraySlice<FieldPath.Component>, of path: FieldPath
    ) throws(QueryError) {
        if case .value = node { computes = true }
        if case .include = node, components.count == 1 {} else { onlyIncludes = false }
        guard let component = components.first else { return }
        let name = component.name
        let existing = places.place(of: name)
        if components.count == 1 {
            guard existing == nil else { throw QueryError(ErrorCode(31250), "Path collision at \(path)") }
            places.append(name)
            nodes.append(node)
            return
        }
        var subtree = ProjectionTree(keepsOthers: keepsOthers)
        if let existing {
            guard case .tree(let tree) = nodes[existing] else {
                let rest = components.dropFirst().map(\.name.string).joined(separator: ".")
                throw QueryError(ErrorCode(31249), "Path collision at \(path) remaining portion \(rest)")
            }
            subtree = tree
            // So that the children are not copied for the sake of the one that comes to them.
            nodes[existing] = .include
        }
        try subtree.insert(node, at: components.dropFirst(), of: path)
        if let existing {
            nodes[existing] = .tree(subtree)
        } else {
            places.append(name)
            nodes.append(.tree(subtree))
        }
    }

    /// Sets ``keepsOthers`` here and below.
    mutating func setKeepsOthers(_ keeps: Bool) {
        keepsOthers = keeps
        for index in nodes.indices {
            switch nodes[index] {
            case .tree(var tree):
                tree.setKeepsOthers(keeps)
                nodes[index] = .tree(tree)
            default: break
            }
        }
    }

    @inline(__always)
    func index(of name: BSONString) -> Int? { places.place(of: name) }

    /// Whether what a filter finds at a path is the same before and after the tree is applied.
    func keeps(_ path: FieldPath) -> Bool { keeps(path.components[...]) }

    private func keeps(_ components: ArraySlice<FieldPath.Component>) -> Bool {
        guard let component = components.first else { return false }
        guard let index = index(of: component.name) else { return keepsOthers }
        switch nodes[index] {
        case .include: return true
        // What is computed below makes documents of an array's other elements.
        case .tree(let tree): return !tree.computes && tree.keeps(components.dropFirst())
        default: return false
        }
    }

    // MARK: Applying

    /// What applying needs beside the document at hand.
    struct Situation {
        /// The whole document, which computed fields are evaluated on.
        let root: Document
        /// Bytes of the result that the levels above have made.
        var bytesAbove = 0

        /// The situation behind so many bytes more. One large value may be put in thousands of places, so the result
        /// is measured while it grows.
        func behind(_ bytes: Int) throws(QueryError) -> Situation {
            try Pipeline.check(byteCount: bytesAbove + bytes, madeBy: "a stage")
            return Situation(root: root, bytesAbove: bytesAbove + bytes)
        }

        func value(of expression: ExpressionProgram, behind bytes: Int) throws(QueryError) -> Value? {
            let value = try expression.evaluate(behind(bytes).root)
            try WorkMeter.pass(1 + ExpressionFrame.size(value) >> 6)
            return value
        }
    }

    func apply(to document: Document, _ situation: Situation) throws(QueryError) -> Document {
        if let names = keptNames { return document.keeping(names) }
        var builder = DocumentBuilder(capacity: keepsOthers ? document.byteCount + 64 : 128)
        try apply(to: document, situation, &builder)
        return builder.finish()
    }

    private func apply(
        to document: Document, _ situation: Situation, _ builder: inout DocumentBuilder
    ) throws(QueryError) {
        var handled = HandledFields(count: computes ? nodes.count : 0)
        var untouched = UntouchedRun(of: document)
        var elements: [(name: BSONString, value: Value)] = []
        let isWide = document.byteCount > 1 << 10
        for element in document {
            if isWide { try WorkMeter.pass(1) }
            guard let index = index(of: element.name) else {
                if keepsOthers { untouched.extend(element) } else { untouched.flush(before: element, into: &builder) }
                continue
            }
            if case .include = nodes[index] {
                untouched.extend(element)
                continue
            }
            untouched.flush(before: element, into: &builder)
            switch nodes[index] {
            case .include: break
            case .exclude: break
            case .value(let expression):
                // An inclusion puts what it computes behind what it keeps.
                guard keepsOthers else { continue }
                handled.insert(index)
                if let value = try situation.value(of: expression, behind: builder.byteCount) {
                    builder.append(element.name, value)
                }
            case .slice(let skip, let limit):
                guard case .array(let array) = element.value else {
                    builder.append(element: element)
                    continue
                }
                let keptMax = min(Int(clamping: (limit ?? skip).magnitude), array.document.byteCount / 4)
                try WorkMeter.pass(array.document.byteCount >> 5 + 4 * keptMax)
                builder.append(element.name, .array(Self.slice(array, skip: skip, limit: limit)))
            case .elementMatch(let predicate):
                guard case .array(let array) = element.value else { continue }
                for candidate in array {
                    try WorkMeter.pass(8)
                    guard try predicate.matches(.array([candidate])) else { continue }
                    // An inclusion puts elements that it looked for behind what it keeps.
                    if keepsOthers {
                        builder.append(element.name, .array([candidate]))
                    } else {
                        elements.append((element.name, .array([candidate])))
                    }
                    break
                }
            case .tree(let tree):
                handled.insert(index)
                let inner = try situation.behind(builder.byteCount)
                if let value = try tree.applyToValue(element.value, inner) { builder.append(element.name, value) }
            }
        }
        untouched.finish(into: &builder)
        for (name, value) in elements { builder.append(name, value) }
        guard computes else { return }
        for index in nodes.indices where !handled.contains(index) {
            switch nodes[index] {
            case .value(let expression):
                if let value = try situation.value(of: expression, behind: builder.byteCount) {
                    builder.append(names[index], value)
                }
            case .tree(let tree) where tree.computes:
                let inner = try situation.behind(builder.byteCount)
                builder.append(names[index], .document(try tree.apply(to: Document(), inner)))
            default: break
            }
        }
    }

    private func applyToValue(_ value: Value, _ situation: Situation) throws(QueryError) -> Value? {
        switch value {
        case .document(let document): return .document(try apply(to: document, situation))
        case .array(let array):
            var result = ArrayBuilder()
            for element in array {
                try WorkMeter.pass(4)
                if let value = try applyToValue(element, situation.behind(result.byteCount)) { result.append(value) }
            }
            return .array(result.finish())
        default:
            if computes { return .document(try apply(to: Document(), situation)) }
            guard keepsOthers else { return nil }
            return value
        }
    }

    static func slice(_ array: BSONArray, skip: Int, limit: Int?) -> BSONArray {
        let count = array.count
        let start: Int
        let end: Int
        if let limit {
            start = skip < 0 ? max(0, count + skip) : min(skip, count)
            end = min(count, start + min(limit, count))
        } else if skip < 0 {
            start = max(0, count + skip)
            end = count
        } else {
            start = 0
            end = min(skip, count)
        }
        var result = ArrayBuilder()
        var index = 0
        for element in array.document {
            if index >= end { break }
            if index >= start { result.append(valueOf: element) }
            index += 1
        }
        return result.finish()
    }
}

/// Which children of a tree were met in the document; up to 64 without allocating.
private struct HandledFields {
    private var bits: UInt64 = 0
    private var more: [Bool]

    init(count: Int) { more = count > 64 ? Array(repeating: false, count: count) : [] }

    mutating func insert(_ index: Int) {
        if more.isEmpty { bits |= 1 << UInt64(index & 63) } else { more[index] = true }
    }

    func contains(_ index: Int) -> Bool { more.isEmpty ? bits >> UInt64(index & 63) & 1 == 1 : more[index] }
}
