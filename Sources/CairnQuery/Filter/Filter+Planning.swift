import Algorithms
import CairnBSON

/// A range of values in MongoDB's order, for index scans.
public struct ValueInterval: Sendable, Hashable {
    public var lower: Value
    public var includesLower: Bool
    public var upper: Value
    public var includesUpper: Bool

    public init(_ lower: Value, includesLower: Bool = true, _ upper: Value, includesUpper: Bool = true) {
        self.lower = lower
        self.includesLower = includesLower
        self.upper = upper
        self.includesUpper = includesUpper
    }

    public init(point value: Value) { self.init(value, value) }

    /// Every value there is.
    public static let everything = ValueInterval(.minKey, .maxKey)

    public var isPoint: Bool { includesLower && includesUpper && lower == upper }

    public var isEmpty: Bool {
        let order = Value.compare(lower, upper)
        return order > 0 || (order == 0 && !(includesLower && includesUpper))
    }

    func intersection(_ other: ValueInterval) -> ValueInterval {
        var result = self
        let low = Value.compare(lower, other.lower)
        if low < 0 {
            result.lower = other.lower
            result.includesLower = other.includesLower
        } else if low == 0 {
            result.includesLower = includesLower && other.includesLower
        }
        let high = Value.compare(upper, other.upper)
        if high > 0 {
            result.upper = other.upper
            result.includesUpper = other.includesUpper
        } else if high == 0 {
            result.includesUpper = includesUpper && other.includesUpper
        }
        return result
    }
}

/// What a filter says about one path, for a scan of an index on it.
public struct PathBounds: Sendable, Hashable {
    /// Ascending and disjoint. Every document that matches the filter has an index key in one of them.
    public var intervals: [ValueInterval]
    /// True when only points are left (`$eq`, `$in`), so that an index can go on with its next field.
    public var isPoints: Bool { !intervals.isEmpty && intervals.allSatisfy(\.isPoint) }

    /// - Complexity: O(log n).
    func contains(_ value: Value) -> Bool {
        let place = intervals.partitioningIndex { Value.compare($0.upper, value) >= ($0.includesUpper ? 0 : 1) }
        return place < intervals.count && !intervals[place].intersection(ValueInterval(point: value)).isEmpty
    }
}

extension Filter {
    /// Conditions that must all hold, each on one path.
    private var conjuncts: [(path: FieldPath, predicate: Predicate)] {
        var found: [(path: FieldPath, predicate: Predicate)] = []
        func collect(_ node: FilterNode) {
            switch node {
            case .and(let nodes): for node in nodes { collect(node) }
            case .path(let path, .allOnPath(let predicates)):
                for predicate in predicates { found.append((path, predicate)) }
            case .path(let path, let predicate): found.append((path, predicate))
            default: break
            }
        }
        collect(node)
        return found
    }

    /// The value that the path must equal, when a conjunct says so.
    ///
    /// An array or null is an equality that an index key does not decide by itself; see ``bounds(on:multikey:)``.
    public func equality(on path: FieldPath) -> Value? {
        // The filter of nearly every single write.
        if case .path(let own, .equal(let value)) = node, own == path { return value }
        for conjunct in conjuncts where conjunct.path == path {
            switch conjunct.predicate {
            case .equal(let value): return value
            case .in(let set) where set.values.count == 1 && set.patterns.isEmpty: return set.values[0]
            default: break
            }
        }
        return nil
    }

    /// The one `_id` that can match, when an equality names it: never an array or a regular expression. Null means itself, for
    /// every stored document has an `_id`.
    public var idEquality: Value? {
        guard let value = equality(on: .id), Self.isPlainKey(value) else { return nil }
        return value
    }

    /// The `_id`s that can match, when an `$in` (or an equality) lists them.
    public var idIn: [Value]? {
        if let id = idEquality { return [id] }
        for conjunct in conjuncts where conjunct.path == .id {
            if case .in(let set) = conjunct.predicate, set.patterns.isEmpty, set.values.allSatisfy(Self.isPlainKey) {
                return set.values
            }
        }
        return nil
    }

    /// True when the filter is nothing but an equality on `_id`, so that finding the document decides it.
    public var isIdEqualityOnly: Bool {
        guard case .path(let path, .equal(let value)) = node, path == .id else { return false }
        return Self.isPlainKey(value)
    }

    private static func isPlainKey(_ value: Value) -> Bool {
        switch value {
        case .array, .regex, .undefined: false
        default: true
        }
    }

    /// Whether one key of a document at these paths decides whether it matches, so that an index needs no look at it.
    ///
    /// - Parameter arrays: those at which a document may have several keys. There one condition is decided by any one
    ///   key, but two could hold of two elements.
    /// - Parameter excluding: those of them that `$ne` and `$nin` have bounded as well.
    /// - Parameter place: where each document has one point, of which its ``PlaceCondition`` is asked.
    public func isDecided(
        byKeysAt paths: ArraySlice<FieldPath>, arrays: [FieldPath], excluding: [FieldPath] = [], place: FieldPath? = nil
    ) -> Bool {
        var isArrayAsked = false
        func isDecided(_ path: FieldPath, _ predicate: Predicate) -> Bool {
            if case .geo = predicate { return path == place && !path.hasPosition }
            guard paths.contains(path) else { return false }
            if case .not = predicate { return excluding.contains(path) && Self.complement(predicate, at: path) != nil }
            guard arrays.contains(path) else { return Self.isDecidedByKey(predicate, hasArrays: path.hasPosition) }
            defer { isArrayAsked = true }
            return !isArrayAsked && !path.hasPosition && Self.isDecidedByKey(predicate, hasArrays: true)
        }
        func isDecided(_ node: FilterNode) -> Bool {
            switch node {
            case .and(let nodes): nodes.allSatisfy(isDecided)
            case .path(let path, .allOnPath(let predicates)): predicates.allSatisfy { isDecided(path, $0) }
            case .path(let path, let predicate): isDecided(path, predicate)
            case .always, .or, .nor, .expression, .schema, .search: false
            }
        }
        return isDecided(node)
    }

    private static func isDecidedByKey(_ predicate: Predicate, hasArrays: Bool) -> Bool {
        // An empty array has a key of null's, and is not null.
        func isFoundByKey(_ value: Value) -> Bool { isKeyItself(value) || value.type == .null && !hasArrays }
        return switch predicate {
        case .equal(let value): isFoundByKey(value)
        case .compare(_, let value): isKeyItself(value)
        case .in(let set): set.patterns.allSatisfy(\.isPrefixAlone) && set.values.allSatisfy(isFoundByKey)
        case .regex(let program): program.isPrefixAlone
        default: false
        }
    }

    /// Of a longer `$nin`, each gap between the values is not worth a seek.
    private static let excludedMax = 64

    /// Whether its negations are few enough to bound an index: each makes the intervals more that the next one cuts.
    package var hasFewNegations: Bool { conjuncts.count { if case .not = $0.predicate { true } else { false } } <= 8 }

    /// The keys that `$ne` or `$nin` leaves of a path without arrays; nil for any other condition, and where the keys
    /// do not decide it.
    private static func complement(_ predicate: Predicate, at path: FieldPath) -> [ValueInterval]? {
        guard case .not(let inner) = predicate, !path.hasPosition, inner.listedCount <= excludedMax,
            isDecidedByKey(inner, hasArrays: false), let points = plainIntervals(of: inner, in: nil),
            points.allSatisfy(\.isPoint)
        else { return nil }
        var left = [ValueInterval.everything]
        for point in normalized(points) {
            (left[left.count - 1].upper, left[left.count - 1].includesUpper) = (point.lower, false)
            left.append(ValueInterval(point.upper, includesLower: false, .maxKey))
        }
        return left
    }

    /// Whether a value has one key, which no other kind of value has.
    private static func isKeyItself(_ value: Value) -> Bool {
        switch value {
        case .int32, .int64, .decimal128, .string, .objectID, .bool, .date, .timestamp: !value.isNaN
        case .double(let number): !number.isNaN
        default: false
        }
    }

    /// Whether a conjunct is about a field within another.
    package var hasDottedPaths: Bool {
        node.conjuncts.contains { if case .path(let path, _) = $0 { path.components.count > 1 } else { false } }
    }

    /// The paths that a conjunct constrains, in the order of the filter.
    public var constrainedPaths: [FieldPath] {
        var seen: Set<FieldPath> = []
        var paths: [FieldPath] = []
        for conjunct in conjuncts {
            for (path, _) in Self.expanded(conjunct.path, conjunct.predicate) where seen.insert(path).inserted {
                paths.append(path)
            }
        }
        return paths
    }

    /// The values of `path` that documents in the answer can have in an index, or nil when the filter does not say.
    ///
    /// The scan may meet documents that do not match: the filter stays to be asked.
    ///
    /// - Parameters:
    ///   - multikey: Whether a document can have several keys for the path. Then two conditions may hold of two different
    ///     elements, so only one of them bounds the scan.
    ///   - collation: The index's. A condition on strings bounds a scan only when it was parsed under the same; the intervals
    ///     then have keys in the place of strings, as the index has.
    public func bounds(on path: FieldPath, multikey: Bool, collation: Collation? = nil) -> PathBounds? {
        bounds(on: path, multikey: multikey, collation: collation, listedMax: .max)
    }

    /// The same, but nil when all that bounds the path is one list of more than `listedMax` values. Its intervals take
    /// longer to make than the list takes to parse, and a loop may wait while the kernel takes their memory back.
    ///
    /// - Parameter excludes: whether `$ne` and `$nin` bound it too. Not for a path with arrays, or under a collation.
    package func bounds(
        on path: FieldPath, multikey: Bool, collation: Collation?, listedMax: Int, excludes: Bool = false
    ) -> PathBounds? {
        var candidates: [[ValueInterval]] = []
        var longLists: [Predicate] = []
        for conjunct in conjuncts {
            if excludes, conjunct.path == path, let left = Self.complement(conjunct.predicate, at: path) {
                candidates.append(left)
            }
            for (name, predicate) in Self.expanded(conjunct.path, conjunct.predicate) where name == path {
                // An array at a position of another array is a key as a whole.
                if predicate.looksForElement, conjunct.path.components.last?.index != nil { continue }
                if predicate.listedCount > listedMax {
                    longLists.append(predicate)
                } else if let intervals = Self.intervals(of: predicate, in: collation) {
                    candidates.append(intervals)
                }
            }
        }
        // Another condition may leave few of its values.
        if !longLists.isEmpty, candidates.count + longLists.count > 1 {
            candidates += longLists.compactMap { Self.intervals(of: $0, in: collation) }
        }
        guard var best = candidates.first else { return nil }
        if multikey {
            func cost(_ intervals: [ValueInterval]) -> Int {
                if intervals.allSatisfy(\.isPoint) { return intervals.count }
                let isBounded = intervals.allSatisfy { $0 != .everything }
                return isBounded ? 1_000_000 + intervals.count : .max
            }
            for candidate in candidates.dropFirst() where cost(candidate) < cost(best) { best = candidate }
        } else {
            for candidate in candidates.dropFirst() { best = Self.intersection(best, candidate) }
        }
        return PathBounds(intervals: Self.normalized(best))
    }

    /// Each `$geoWithin` and `$geoIntersects` that every document in the answer satisfies at the path.
    func geoPredicates(on path: FieldPath) -> [GeoPredicate] {
        var found: [GeoPredicate] = []
        for conjunct in conjuncts {
            for case (path, .geo(let predicate)) in Self.expanded(conjunct.path, conjunct.predicate) {
                found.append(predicate)
            }
        }
        return found
    }

    /// Whether every document in the answer has a geometry at the path.
    package func requiresPlace(at path: FieldPath) -> Bool { !geoPredicates(on: path).isEmpty }

    /// As ``bounds(on:multikey:collation:)`` for a field of an index that holds the cells of a grid.
    ///
    /// - Parameter hasShapes: whether more than points are stored there.
    package func bounds(on path: FieldPath, in grid: Grid, hasShapes: Bool) -> PathBounds? {
        // Where the run has no steps left, the next count ends it.
        guard let predicate = geoPredicates(on: path).first,
            let keys = try? grid.keys(for: predicate, hasShapes: hasShapes)
        else { return nil }
        return PathBounds(intervals: Self.normalized(keys))
    }

    /// In one walk over both: each may be a list of 100,000 values.
    private static func intersection(_ first: [ValueInterval], _ second: [ValueInterval]) -> [ValueInterval] {
        // The two ends of a range.
        if first.count == 1, second.count == 1 { return [first[0].intersection(second[0])].filter { !$0.isEmpty } }
        var (lefts, rights) = (normalized(first)[...], normalized(second)[...])
        var common: [ValueInterval] = []
        while let left = lefts.first, let right = rights.first {
            let both = left.intersection(right)
            if !both.isEmpty { common.append(both) }
            let order = Value.compare(left.upper, right.upper)
            if order < 0 || order == 0 && !left.includesUpper { lefts.removeFirst() } else { rights.removeFirst() }
        }
        return common
    }

    /// What the filter says about a path of a wildcard index, which has no key for what is missing and none for documents
    /// and arrays as wholes.
    public enum WildcardCondition: Sendable {
        /// Documents in the answer have a key at the path with one of these values.
        case values(PathBounds)
        /// Documents in the answer have a key at the path or below it.
        case exists
    }

    /// How a wildcard index finds the documents in the answer by one path, or nil when it cannot.
    ///
    /// - Parameters:
    ///   - multikey: as in ``bounds(on:multikey:)``.
    ///   - listedMax: a longer list of values does not bound the path by itself.
    public func wildcardCondition(
        on path: FieldPath, in paths: WildcardPaths, multikey: Bool, collation: Collation? = nil, listedMax: Int = .max
    ) -> WildcardCondition? {
        guard let parsed = try? FieldPath(path.string), paths.covers(parsed, below: false) else { return nil }
        if let bounds = bounds(on: path, multikey: multikey, collation: collation, listedMax: listedMax),
            bounds.intervals.allSatisfy(Self.isKeptByWildcard)
        {
            return .values(bounds)
        }
        let mustExist = conjuncts.contains { conjunct in
            Self.expanded(conjunct.path, conjunct.predicate).contains { name, predicate in
                if case .exists = predicate { return name == path }
                return false
            }
        }
        return mustExist && paths.covers(parsed, below: true) ? .exists : nil
    }

    /// Whether a wildcard index has a key for every value of the interval, wherever it is found.
    private static func isKeptByWildcard(_ interval: ValueInterval) -> Bool {
        let missing = ValueInterval(.undefined, .null)
        let containers = ValueInterval(
            .document(Document()), .binary(Binary([], subtype: .generic)), includesUpper: false)
        if interval.isPoint, interval.lower == .document(Document()) { return true }
        return interval.intersection(missing).isEmpty && interval.intersection(containers).isEmpty
    }

    /// Whether the whole filter is one `$or`.
    public var isDisjunction: Bool {
        if case .or = node { true } else { false }
    }

    /// The branches of each `$or` that every document in the answer satisfies: index scans for all of its branches find them.
    public var disjunctions: [[Filter]] {
        func branches(_ node: FilterNode) -> [Filter]? {
            guard case .or(let nodes, _) = node else { return nil }
            return nodes.map { Filter(node: $0) }
        }
        if case .and(let nodes) = node { return nodes.compactMap(branches) }
        return branches(node).map { [$0] } ?? []
    }

    /// What the filter asks beside one of its ``disjunctions``; nil for nothing.
    public func rest(besideDisjunction place: Int) -> Filter? {
        guard case .and(let nodes) = node else { return nil }
        var orsLeft = place
        let others = nodes.filter { node in
            guard case .or = node else { return true }
            orsLeft -= 1
            return orsLeft != -1
        }
        return Filter(node: others.count == 1 ? others[0] : .and(others))
    }

    /// A part of a filter.
    init(node: FilterNode) {
        source = Document()
        self.node = node
    }

    /// A condition inside `$elemMatch` on documents is a condition on the longer path.
    private static func expanded(_ path: FieldPath, _ predicate: Predicate) -> [(FieldPath, Predicate)] {
        guard case .elementMatchesFilter(let node) = predicate else { return [(path, predicate)] }
        var found: [(FieldPath, Predicate)] = []
        func collect(_ node: FilterNode) {
            switch node {
            case .and(let nodes): for node in nodes { collect(node) }
            case .path(let inner, let predicate): found += expanded(FieldPath(unchecked: "\(path).\(inner)"), predicate)
            default: break
            }
        }
        collect(node)
        return found
    }

    /// The keys in an index of this collation that a value may have which satisfies the predicate.
    private static func intervals(of predicate: Predicate, in collation: Collation?) -> [ValueInterval]? {
        switch predicate {
        case .collated(let given, let folded, let own):
            guard own == collation, var intervals = plainIntervals(of: folded, in: collation) else { return nil }
            if case .in(let set) = given {
                for pattern in set.patterns { intervals += Self.intervals(of: pattern, in: collation) }
            }
            return intervals
        case .elementMatchesAll, .regex, .exists: return plainIntervals(of: predicate, in: collation)
        case .in(let set) where !set.patterns.isEmpty && !set.values.contains(where: Collation.concerns):
            return plainIntervals(of: predicate, in: collation)
        default:
            guard let intervals = plainIntervals(of: predicate, in: collation) else { return nil }
            // Bytes say nothing about the order of an index that has keys of strings.
            let affected = ValueInterval("", .binary(Binary([], subtype: .generic)), includesUpper: false)
            if collation != nil, intervals.contains(where: { !$0.intersection(affected).isEmpty }) { return nil }
            return intervals
        }
    }

    private static func plainIntervals(of predicate: Predicate, in collation: Collation?) -> [ValueInterval]? {
        switch predicate {
        case .equal(let value): return points(for: value)
        case .in(let set):
            var intervals: [ValueInterval] = []
            intervals.reserveCapacity(set.values.count + set.patterns.count)
            for value in set.values { appendPoints(for: value, to: &intervals) }
            for pattern in set.patterns { intervals += Self.intervals(of: pattern, in: collation) }
            return intervals
        case .compare(let comparison, let bound):
            guard let family = family(of: bound) else { return nil }
            switch comparison {
            case .less:
                if bound.isNaN { return [] }
                return [ValueInterval(family.lower, bound, includesUpper: false)]
            case .lessOrEqual:
                return bound.isNaN || bound.isNullish ? points(for: bound) : [ValueInterval(family.lower, bound)]
            case .greater:
                if bound.isNaN || bound.isNullish { return [] }
                return [ValueInterval(bound, includesLower: false, family.upper, includesUpper: family.includesUpper)]
            case .greaterOrEqual:
                if bound.isNaN || bound.isNullish { return points(for: bound) }
                return [ValueInterval(bound, family.upper, includesUpper: family.includesUpper)]
            }
        case .regex(let program): return intervals(of: program, in: collation)
        case .elementMatchesAll(let predicates):
            var best: ValueInterval?
            // An element in which another one is looked for is an array, and that is its key.
            for predicate in predicates where !predicate.looksForElement {
                guard let intervals = intervals(of: predicate, in: collation), intervals.count == 1 else { continue }
                best = best.map { $0.intersection(intervals[0]) } ?? intervals[0]
            }
            return best.map { [$0] }
        case .exists: return [.everything]
        default: return nil
        }
    }

    /// The index keys that a document equal to `value` has one of.
    private static func points(for value: Value) -> [ValueInterval] {
        var intervals: [ValueInterval] = []
        appendPoints(for: value, to: &intervals)
        return intervals
    }

    private static func appendPoints(for value: Value, to intervals: inout [ValueInterval]) {
        switch value {
        case .null, .undefined: intervals.append(ValueInterval(point: .undefined))
        // An index holds an array's elements: the first of them, or undefined for none. The whole array is a key
        // where it is itself an element.
        case .array(let array): intervals.append(ValueInterval(point: array[0] ?? .undefined))
        default: break
        }
        intervals.append(ValueInterval(point: value.isNullish ? .null : value))
    }

    private static func intervals(of program: RegexProgram, in collation: Collation?) -> [ValueInterval] {
        let regex = Value.regex(
            RegularExpression(pattern: BSONString(program.pattern), options: BSONString(program.options)))
        // The keys of texts that begin alike need not.
        let prefix = collation == nil ? program.literalPrefix : []
        let text: ValueInterval
        if prefix.isEmpty {
            text = ValueInterval("", .document(Document()), includesUpper: false)
        } else {
            text = ValueInterval(
                .string(BSONString(utf8: prefix[...])),
                successor(of: prefix).map { .string(BSONString(utf8: $0[...])) }
                    ?? .document(Document()), includesUpper: false)
        }
        return [text, ValueInterval(point: regex)]
    }

    /// The first text after all that begin with `prefix`.
    private static func successor(of prefix: [UInt8]) -> [UInt8]? {
        var bytes = prefix
        while let last = bytes.last {
            if last < 0xFF {
                bytes[bytes.count - 1] = last + 1
                return bytes
            }
            bytes.removeLast()
        }
        return nil
    }

    /// The ends of the type family that a range stays in.
    private static func family(of value: Value) -> (lower: Value, upper: Value, includesUpper: Bool)? {
        switch value {
        case .int32, .int64, .double, .decimal128: (.double(-.infinity), .double(.infinity), true)
        case .string, .symbol: ("", .document(Document()), false)
        case .document: (.document(Document()), .array(BSONArray()), false)
        case .array: nil
        case .objectID: (.objectID(ObjectID(high: 0, low: 0)), .objectID(ObjectID(high: .max, low: .max)), true)
        case .bool: (.bool(false), .bool(true), true)
        case .date: (.date(milliseconds: .min), .date(milliseconds: .max), true)
        case .timestamp: (.timestamp(Timestamp(rawValue: 0)), .timestamp(Timestamp(rawValue: .max)), true)
        case .null, .undefined: (.undefined, .null, true)
        case .minKey, .maxKey: (.minKey, .maxKey, true)
        default: nil
        }
    }

    /// Whether each interval lies behind the one before it, as those of `$in` mostly do.
    private static func areInOrder(_ intervals: [ValueInterval]) -> Bool {
        for index in intervals.indices {
            if intervals[index].isEmpty { return false }
            if index > 0, Value.compare(intervals[index - 1].upper, intervals[index].lower) >= 0 { return false }
        }
        return true
    }

    private static func normalized(_ intervals: [ValueInterval]) -> [ValueInterval] {
        if areInOrder(intervals) { return intervals }
        // Their places are sorted, which are easier to move than they are.
        let beginnings = SortPrefix.of(intervals.map(\.lower))
        let sorted = intervals.indices.filter { !intervals[$0].isEmpty }.sorted { left, right in
            if let beginnings, beginnings[left] != beginnings[right] { return beginnings[left] < beginnings[right] }
            let order = Value.compare(intervals[left].lower, intervals[right].lower)
            return order != 0 ? order < 0 : intervals[left].includesLower && !intervals[right].includesLower
        }
        var merged: [ValueInterval] = []
        for place in sorted {
            let interval = intervals[place]
            guard let last = merged.last else {
                merged.append(interval)
                continue
            }
            let order = Value.compare(interval.lower, last.upper)
            guard order < 0 || (order == 0 && (interval.includesLower || last.includesUpper)) else {
                merged.append(interval)
                continue
            }
            let upper = Value.compare(interval.upper, last.upper)
            if upper > 0 {
                merged[merged.count - 1].upper = interval.upper
                merged[merged.count - 1].includesUpper = interval.includesUpper
            } else if upper == 0 && interval.includesUpper {
                merged[merged.count - 1].includesUpper = true
            }
        }
        return merged
    }

    // MARK: Upserts

    /// The fields that an upsert takes from the filter: equalities that must hold, in the filter's order.
    var equalityFields: [(path: FieldPath, value: Value)] {
        var found: [(FieldPath, Value)] = []
        for conjunct in conjuncts {
            switch conjunct.predicate {
            case .equal(let value), .collated(.equal(let value), _, _): found.append((conjunct.path, value))
            case .in(let set), .collated(.in(let set), _, _):
                if set.values.count == 1, set.patterns.isEmpty { found.append((conjunct.path, set.values[0])) }
            default: break
            }
        }
        return found
    }
}
