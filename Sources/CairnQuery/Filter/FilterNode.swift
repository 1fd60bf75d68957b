import CairnBSON

/// What is asked of the values at a path; the path matches when one of them passes.
protocol ValueTest {
    /// False for a test of an array itself and not of its elements.
    var looksIntoLeafArrays: Bool { get }

    /// - Parameter value: nil for a missing field.
    func matches(_ value: Value?) throws(QueryError) -> Bool
}

extension Predicate: ValueTest {}

/// A compiled filter: conditions on paths, joined by logic.
indirect enum FilterNode: Sendable {
    case always(Bool)
    case and([FilterNode])
    /// The table has the same branches, where there are many.
    case or([FilterNode], BranchTable?)
    case nor([FilterNode], BranchTable?)
    case path(FieldPath, Predicate)
    case expression(ExpressionProgram)
    case schema(SchemaNode)
    case search(Search)

    func matches(_ document: Document) throws(QueryError) -> Bool {
        switch self {
        case .always(let outcome): return outcome
        case .and(let nodes):
            try Self.count(nodes.count)
            for node in nodes where try !node.matches(document) { return false }
            return true
        case .or(let nodes, let table): return try Self.matchesAny(nodes, table, document)
        case .nor(let nodes, let table): return try !Self.matchesAny(nodes, table, document)
        case .path(let path, let predicate):
            switch predicate {
            case .not, .allOnPath: return try Self.match(document, path, predicate)
            default:
                guard path.components.count == 1 else { return try Self.match(document, path, 0, predicate) }
                // What a scan does for most documents: one name, and no array there.
                let value = try document.metered(path.components[0].name)
                if case .array(let array)? = value { return try Self.matchLeaf(.array(array), predicate) }
                return try predicate.matches(value)
            }
        case .expression(let expression): return try expression.evaluate(document)?.isTruthy ?? false
        case .schema(let schema):
            let isValid = schema.isValid(.document(document))
            // If the run has ended in there, that is no verdict.
            try WorkMeter.pass(0)
            return isValid
        case .search(let search): return try search.matches(document)
        }
    }

    private static func matchesAny(
        _ nodes: [FilterNode], _ table: BranchTable?, _ document: Document
    ) throws(QueryError) -> Bool {
        if let table { return try table.matches(document) }
        // Few branches count as well, for each may be a tree of them.
        try nodes.count < 16 ? WorkMeter.pass(nodes.count) : count(nodes.count)
        for node in nodes where try node.matches(document) { return true }
        return false
    }

    /// Counts what is looked at one by one, where it is enough to matter.
    @inline(__always)
    static func count(_ steps: Int) throws(QueryError) {
        if steps >= 16 { try WorkMeter.count(steps) }
    }

    /// Whether a value passes as that of a field would.
    static func matchField(_ value: Value, _ predicate: Predicate) throws(QueryError) -> Bool {
        switch predicate {
        case .not(let inner): return try !matchField(value, inner)
        case .allOnPath(let predicates):
            try WorkMeter.pass(predicates.count)
            for predicate in predicates where try !matchField(value, predicate) { return false }
            return true
        default: return try matchLeaf(value, predicate)
        }
    }

    private static func match(
        _ document: Document, _ path: FieldPath, _ predicate: Predicate
    ) throws(QueryError) -> Bool {
        switch predicate {
        case .not(let inner): return try !match(document, path, inner)
        case .allOnPath(let predicates):
            try WorkMeter.pass(predicates.count)
            for predicate in predicates where try !match(document, path, predicate) { return false }
            return true
        default: return try match(document, path, 0, predicate)
        }
    }

    /// Walks the components from `index` on. An array on the way stands for each of its documents; at the end it
    /// stands for each of its elements and for itself.
    static func match<Test: ValueTest>(
        _ document: Document, _ path: FieldPath, _ index: Int, _ test: Test
    ) throws(QueryError) -> Bool {
        guard let value = try document.metered(path.components[index].name) else { return try test.matches(nil) }
        if index + 1 == path.components.count { return try matchLeaf(value, test) }
        switch value {
        case .document(let inner): return try match(inner, path, index + 1, test)
        case .array(let array): return try match(array, path, index + 1, test)
        default: return try test.matches(nil)
        }
    }

    static func matchLeaf<Test: ValueTest>(_ value: Value, _ test: Test) throws(QueryError) -> Bool {
        if case .array(let array) = value, test.looksIntoLeafArrays {
            try count(array.document.byteCount >> 3)
            for element in array where try test.matches(element) { return true }
        }
        return try test.matches(value)
    }

    private static func match<Test: ValueTest>(
        _ array: BSONArray, _ path: FieldPath, _ index: Int, _ test: Test
    ) throws(QueryError) -> Bool {
        let component = path.components[index]
        var position = 0
        try count(array.document.byteCount >> 3)
        for element in array {
            if case .document(let inner) = element {
                // A position that no document spells as a name is not a missing field of each of them.
                if component.index == nil || inner.element(named: component.name) != nil,
                    try match(inner, path, index, test)
                {
                    return true
                }
            }
            if component.index == position {
                if index + 1 == path.components.count {
                    if try test.matches(element) { return true }
                } else {
                    switch element {
                    case .document(let inner): if try match(inner, path, index + 1, test) { return true }
                    case .array(let inner): if try match(inner, path, index + 1, test) { return true }
                    default: break
                    }
                }
            }
            position += 1
        }
        return false
    }

    // MARK: Which element matched

    /// The position, in the outermost array that was looked into, of the element that made the filter match.
    ///
    /// - Parameter arrayPath: Conditions on this array win over conditions on others.
    func matchedIndex(in document: Document, preferring arrayPath: FieldPath?) throws(QueryError) -> Int? {
        switch self {
        case .always, .nor, .expression, .schema, .search: return nil
        case .and(let nodes):
            var found: Int?
            var isPreferred = false
            // Of several conditions the last counts, in the order in which MongoDB asks them.
            let ranks = nodes.map(\.positionalRank)
            for place in nodes.indices.sorted(by: { (ranks[$0], $0) < (ranks[$1], $1) }) {
                let node = nodes[place]
                guard let index = try node.matchedIndex(in: document, preferring: arrayPath) else { continue }
                let prefers = node.concerns(arrayPath)
                if prefers || !isPreferred { found = index }
                isPreferred = isPreferred || prefers
            }
            return found
        // Which of its branches held is not noted, unless there is one, or MongoDB makes an `$in` of them.
        case .or(let nodes, _):
            guard
                nodes.count == 1
                    || nodes.allSatisfy({ $0.equatedPath != nil && $0.equatedPath == nodes[0].equatedPath })
            else { return nil }
            return try nodes.map { (node) throws(QueryError) in
                try node.matchedIndex(in: document, preferring: arrayPath)
            }.compactMap(\.self).min()
        case .path(let path, let predicate):
            switch predicate {
            case .not: return nil
            case .allOnPath(let predicates):
                for predicate in predicates.reversed() {
                    if let found = try Self.index(document, path, 0, predicate) { return found }
                }
                return nil
            default: break
            }
            return try Self.index(document, path, 0, predicate)
        }
    }

    private var positionalRank: Int {
        guard case .path(_, let predicate) = self else { return 0 }
        return predicate.positionalRank
    }

    private var equatedPath: FieldPath? {
        switch self {
        case .path(let path, .equal), .path(let path, .regex), .path(let path, .collated(.equal, _, _)): path
        default: nil
        }
    }

    private func concerns(_ arrayPath: FieldPath?) -> Bool {
        guard let arrayPath else { return false }
        switch self {
        case .path(let path, _): return path.starts(with: arrayPath)
        case .and(let nodes), .or(let nodes, _): return nodes.contains { $0.concerns(arrayPath) }
        default: return false
        }
    }

    private static func index(
        _ document: Document, _ path: FieldPath, _ index: Int, _ predicate: Predicate
    ) throws(QueryError) -> Int? {
        guard let value = try document.metered(path.components[index].name) else { return nil }
        if index + 1 == path.components.count {
            guard case .array(let array) = value else { return nil }
            switch predicate {
            case .exists: return array.isEmpty ? nil : 0
            case .elementMatchesFilter, .elementMatchesAll:
                return try Predicate.firstElement(of: value) { (element) throws(QueryError) in
                    try predicate.matches(.array([element]))
                }
            default: break
            }
            guard predicate.looksIntoLeafArrays else { return nil }
            var position = 0
            for element in array {
                try WorkMeter.pass(1)
                if try predicate.matches(element) { return position }
                position += 1
            }
            return nil
        }
        switch value {
        case .document(let inner): return try Self.index(inner, path, index + 1, predicate)
        case .array(let array):
            let component = path.components[index + 1]
            var position = 0
            for element in array {
                try WorkMeter.pass(2)
                if case .document(let inner) = element, try match(inner, path, index + 1, predicate),
                    component.index == nil || inner.element(named: component.name) != nil
                {
                    return position
                }
                if component.index == position {
                    // The path names the position itself: the next array below is the one to report.
                    if index + 2 == path.components.count { return nil }
                    if case .document(let inner) = element {
                        return try Self.index(inner, path, index + 2, predicate)
                    }
                }
                position += 1
            }
            return nil
        default: return nil
        }
    }
}
