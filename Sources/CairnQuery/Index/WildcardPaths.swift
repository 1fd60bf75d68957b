import CairnBSON

/// Which values of a document a wildcard index takes in, and under which keys.
///
/// Every value that is no document has a key `(path, value)`, where the path is written with dots and without positions:
/// the elements of an array are kept under the array's path, documents among them are gone into, and an array inside an
/// array is one value. An empty document is kept as it is, an empty array as undefined. A field that is missing has no
/// key, so what a missing field would match cannot be found here.
///
/// In a compound index each key also has the values of the other fields, which may lead through no array. A document
/// without any value for the wildcard has one key with `(MinKey, MinKey)`, so that it is found by those.
///
/// - Invariant: exactly one of a subtree (`a.$**`) and a projection limits the paths; `_id` is out unless it is named.
public struct WildcardPaths: IndexKind {
    package static let traits = IndexTraits(
        name: "wildcard", refusedOptions: ["unique": .cannotCreateIndex, "sparse": .cannotCreateIndex])

    package let fields: [KeyField]
    package let sourcePaths: [FieldPath]
    /// The whole document is below it when nil.
    let subtree: FieldPath?
    /// The paths of the projection.
    private let listed: PathTree
    /// Whether the listed paths are those that are in, or those that are out.
    private let isInclusion: Bool
    private let includesID: Bool
    /// How many fields of the index come before the wildcard.
    public let place: Int
    /// All fields of the index but the wildcard.
    private let others: [FieldPath]

    /// Documents nested deeper are kept whole, so that no document exhausts the stack.
    private static let depthMax = 200

    static func isWildcard(_ field: Document.Element) -> Bool {
        field.name == "$**" || field.name.string.hasSuffix(".$**")
    }

    package init(pattern: Document, options: Document, isSparse _: Bool) throws(QueryError) {
        let (wild, projection) = (pattern.filter(Self.isWildcard), options["wildcardProjection"]?.asDocument)
        guard let field = wild.first, wild.count == 1 else {
            throw QueryError(ErrorCode(7_246_201), "Wildcard indexes can contain only one wildcard field")
        }
        if let wrong = pattern.first(where: { !$0.value.isNumber }) {
            throw QueryError(.cannotCreateIndex, "Wildcard index fields must be numbers, not \(wrong.value.type.alias)")
        }
        place = pattern.prefix { $0.name != field.name }.count
        let plain = try IndexKinds.fields(of: pattern.removing(field.name.string))
        others = plain.paths
        fields =
            try plain.fields[..<place] + [KeyField(content: .path), IndexKinds.field(field.value)]
            + plain.fields[place...]
        sourcePaths = pattern.map { FieldPath(unchecked: $0.name.string) }
        let name = field.name.string
        if name == "$**" {
            subtree = nil
        } else {
            do {
                subtree = try FieldPath(String(name.dropLast(4)))
            } catch {
                throw QueryError(.cannotCreateIndex, "Index keys cannot contain an empty field.")
            }
            if subtree!.components.contains(where: { $0.name.utf8.first == 0x24 }) {
                throw QueryError(
                    .cannotCreateIndex, "Index key contains an illegal field name: field name starts with '$'.")
            }
        }
        guard let projection else {
            listed = PathTree([])
            isInclusion = false
            includesID = subtree != nil
            guard subtree != nil || others.isEmpty else {
                throw QueryError(
                    .cannotCreateIndex,
                    "Compound wildcard indexes on all fields must also specify 'wildcardProjection' option")
            }
            try checkOthers()
            return
        }
        guard subtree == nil else {
            throw QueryError(
                .failedToParse, "The field 'wildcardProjection' is only allowed when 'key' is {\"$**\": ±1}")
        }
        guard !projection.isEmpty else {
            throw QueryError(.failedToParse, "The 'wildcardProjection' field can't be an empty object")
        }
        (listed, isInclusion, includesID) = try Self.parse(projection)
        try checkOthers()
    }

    private func checkOthers() throws(QueryError) {
        for path in others {
            let verdict = verdict(path.components.map(\.name))
            guard verdict == .all || verdict == .some && subtree == nil && !isInclusion else { continue }
            throw QueryError(
                ErrorCode(subtree != nil ? 7_246_204 : isInclusion ? 7_246_208 : 7_246_209),
                "the wildcard field of a compound index must leave out its field '\(path)'")
        }
    }

    private static func parse(_ projection: Document) throws(QueryError) -> (PathTree, Bool, Bool) {
        var included: [FieldPath] = []
        var excluded: [FieldPath] = []
        var includesID: Bool?
        func collect(_ document: Document, _ prefix: String, depth: Int) throws(QueryError) {
            guard depth < 100 else { throw QueryError(.overflow, "wildcardProjection is nested too deeply") }
            for element in document {
                let name = prefix + element.name.string
                switch element.value {
                case .bool, .int32, .int64, .double, .decimal128:
                    let path = try FieldPath(name)
                    if path.components.contains(where: { $0.name.utf8.first == 0x24 }) {
                        throw QueryError(.failedToParse, "wildcardProjection: '\(name)' is no path of a field")
                    }
                    if name == "_id" {
                        includesID = element.value.isTruthy
                    } else if element.value.isTruthy {
                        included.append(path)
                    } else {
                        excluded.append(path)
                    }
                case .document(let inner) where !inner.isEmpty: try collect(inner, name + ".", depth: depth + 1)
                default:
                    throw QueryError(
                        .failedToParse, "wildcardProjection may only include or exclude fields: \(name)")
                }
            }
        }
        try collect(projection, "", depth: 0)
        guard included.isEmpty || excluded.isEmpty else {
            throw QueryError(
                .failedToParse, "wildcardProjection cannot both include and exclude fields, except for '_id'")
        }
        // `{_id: 1}` alone is an inclusion of `_id` and nothing else.
        let isInclusion = !included.isEmpty || (excluded.isEmpty && includesID == true)
        return (PathTree(isInclusion ? included : excluded), isInclusion, includesID ?? false)
    }

    // MARK: - Which paths

    /// Whether every value at `path`, and with `below` everything under it, has a key.
    func covers(_ path: FieldPath, below: Bool) -> Bool {
        // A position in a path is no part of a key's path.
        if path.hasPosition { return false }
        if let subtree { return path.starts(with: subtree) }
        if path.head == "_id" { return includesID }
        let verdict = listed.verdict(path.components.map(\.name))
        return isInclusion ? verdict == .all : verdict == .none || verdict == .some && !below
    }

    // MARK: - Keys

    /// - Throws: code 7246301 when one of the other fields leads through an array.
    package func extract(from document: Document) throws(QueryError) -> IndexKeyExtractor.Extraction {
        var walk = Walk(paths: self)
        walk.enter(document, [], "", depth: 0)
        var seen: Set<[Value]> = []
        let keys = walk.isMultikey ? walk.keys.filter { seen.insert($0).inserted } : walk.keys
        let arrays: UInt32 = walk.isMultikey ? .max : 0
        guard !others.isEmpty else { return .spread(keys, arrays: arrays) }
        let values = try others.map { (path) throws(QueryError) -> Value in
            switch path.plainValue(in: document) {
            case .value(let value, _): return value
            case .missing: return .null
            case .array:
                throw QueryError(ErrorCode(7_246_301), "field \(path) cannot be indexed as an array (multikey)")
            }
        }
        let pairs: [[Value]] = keys.isEmpty ? [[.minKey, .minKey]] : keys
        return .spread(pairs.map { Array(values[..<place]) + $0 + values[place...] }, arrays: arrays)
    }

    private enum Verdict { case all, some, none }

    /// What of the values at and below the path of these names is taken in.
    private func verdict(_ names: [BSONString]) -> Verdict {
        func begins(_ longer: some Collection<BSONString>, _ shorter: some Collection<BSONString>) -> Bool {
            longer.count >= shorter.count && zip(longer, shorter).allSatisfy { $0 == $1 }
        }
        func compare(_ path: FieldPath, whenIn: Verdict) -> Verdict {
            let wanted = path.components.map(\.name)
            if begins(names, wanted) { return whenIn }
            return begins(wanted, names) ? .some : .none
        }
        if let subtree { return compare(subtree, whenIn: .all) }
        if names[0] == "_id" { return includesID ? .all : .none }
        switch listed.verdict(names) {
        case .all: return isInclusion ? .all : .none
        case .some: return .some
        case .none: return isInclusion ? .none : .all
        }
    }

    /// Paths by their names, so that a field is not compared with each of them.
    private struct PathTree {
        private var isListed = false
        private var children: [BSONString: PathTree] = [:]

        init(_ paths: [FieldPath]) {
            for path in paths { insert(path.components[...]) }
        }

        private mutating func insert(_ rest: ArraySlice<FieldPath.Component>) {
            if let first = rest.first {
                children[first.name, default: PathTree([])].insert(rest.dropFirst())
            } else {
                isListed = true
            }
        }

        /// What is listed of the values at and below the path of these names.
        func verdict(_ names: [BSONString]) -> Verdict {
            var tree = self
            for name in names {
                guard let child = tree.children[name] else { return .none }
                if child.isListed { return .all }
                tree = child
            }
            return .some
        }
    }

    private struct Walk {
        let paths: WildcardPaths
        var keys: [[Value]] = []
        var isMultikey = false

        /// Goes through the fields of a document at a path.
        mutating func enter(_ document: Document, _ names: [BSONString], _ prefix: String, depth: Int) {
            for element in document {
                let inner = names + [element.name]
                let verdict = paths.verdict(inner)
                if verdict == .none { continue }
                visit(element.value, inner, prefix + element.name.string, takesLeaves: verdict == .all, depth: depth)
            }
        }

        private mutating func visit(
            _ value: Value, _ names: [BSONString], _ path: String, takesLeaves: Bool, depth: Int
        ) {
            switch value {
            case .document(let document) where !document.isEmpty && depth < WildcardPaths.depthMax:
                enter(document, names, path + ".", depth: depth + 1)
            case .array(let array):
                isMultikey = true
                if array.isEmpty { take(.undefined, path, takesLeaves) }
                for element in array {
                    if case .document(let document) = element, !document.isEmpty, depth < WildcardPaths.depthMax {
                        enter(document, names, path + ".", depth: depth + 1)
                    } else {
                        take(element, path, takesLeaves)
                    }
                }
            default: take(value, path, takesLeaves)
            }
        }

        private mutating func take(_ value: Value, _ path: String, _ takesLeaves: Bool) {
            // Between an excluded and an included path a value is in only when the projection excludes.
            guard takesLeaves || (!paths.isInclusion && paths.subtree == nil) else { return }
            keys.append([.string(BSONString(path)), value])
        }
    }
}
