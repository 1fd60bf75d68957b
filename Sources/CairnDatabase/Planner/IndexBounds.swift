import CairnBSON
import CairnProtocol
import CairnQuery

/// A stretch of keys of a tablet: from `lower` up to, and without, `upper`.
struct KeyRange: Hashable {
    var lower: [UInt8]
    var upper: [UInt8]
}

extension KeyRange {
    /// All keys that begin so.
    init(prefix: [UInt8]) { self.init(lower: prefix, upper: ByteOrder.successor(ofPrefix: prefix) ?? []) }
}

/// The stretches of an index that a filter leaves to be looked at.
struct IndexBounds {
    /// The names of ``fields``; those of the key pattern, except for a wildcard index.
    var paths: [FieldPath]
    /// Per field of the index, the intervals that bound it; fields behind the first unbounded one have everything.
    var fields: [[ValueInterval]]
    /// How many leading fields are pinned to points.
    var pointFields = 0
    /// Whether the field after those has a range.
    var hasRange = false
    /// In key order, disjoint.
    var ranges: [KeyRange] = []
    /// Behind how many leading fields the ranges are merged (``SortMerge``); 0 where one comes after the other.
    var mergedFields = 0
    /// Whether null, which stands for missing fields, is among the values of the first field.
    var includesMissing = true
    /// Whether a document without arrays may have several entries within the bounds.
    var mayRepeat = false
    /// What the position in an entry's value has to satisfy; nil for nothing.
    private(set) var place: PlaceCondition?
    /// Whether the entries within the bounds are those of the documents that match, and of no others.
    var isExact = false
    /// Whether the filter lists values of the first field, but more than were to be enumerated.
    private(set) var leavesLongList = false
    /// Whether a range ends at a value that is stored shortened (``StoredValue``), so that ranges may overlap.
    private var isWidened = false

    /// More combinations of points than this are not enumerated: the field that would make them is left to the filter.
    static let rangesMax = 4_096
    /// As many as that take some tens of megabytes.
    static let listedMax = 131_072
    /// What a value takes in a key, mostly.
    private static let usualValueBytes = 16

    /// Works out what `filter` says about the fields of `index`, from the first on.
    ///
    /// - Parameters:
    ///   - rangesMax: how many combinations of points are enumerated.
    ///   - fieldsMax: how many fields may be bounded.
    ///   - first: the values of the first field, where the filter does not name them.
    init(
        _ index: IndexState, _ filter: Filter, rangesMax: Int = Self.rangesMax, fieldsMax: Int = .max,
        first: PathBounds? = nil
    ) {
        paths = index.paths
        fields = [[ValueInterval]](repeating: [.everything], count: index.descending.count)
        let wildcard = index.extractor.wildcard
        var prefixes: [[UInt8]] = [index.prefix]
        var boundRoots: Set<BSONString> = []
        var excluding: [FieldPath] = []
        var isEmpty = false
        for field in 0..<min(fields.count, fieldsMax) {
            let (path, content) = (index.paths[field], index.extractor.fields[field].content)
            // Entries of one array's elements do not combine: a second field of the same array must not narrow the scan.
            let hasArrays = index.flags.hasArrays(inField: field)
            if hasArrays, boundRoots.contains(path.head) { break }
            // What `$ne` leaves of a first field is mostly all, and no reason to go by the index.
            let excludes = field > 0 && !hasArrays && index.collation == nil && filter.hasFewNegations
            if excludes { excluding.append(path) }
            let found: PathBounds? =
                switch content {
                case .value where field == 0 && first != nil: first
                case .value, .hash:
                    filter.bounds(
                        on: path, multikey: hasArrays, collation: index.collation,
                        listedMax: field == 0 ? Self.listedMax : rangesMax, excludes: excludes)
                case .cell(let grid): filter.bounds(on: path, in: grid, hasShapes: hasArrays)
                case .path, .term: nil
                }
            guard let bounds = found, bounds.intervals != [.everything] else { break }
            let isHashed = content == .hash
            // Hashes are in no order: only points are found among them.
            if isHashed, !bounds.isPoints, !bounds.intervals.isEmpty { break }
            if hasArrays { boundRoots.insert(path.head) }
            if field == 0 { includesMissing = Self.includesMissing(bounds.intervals) }
            if bounds.intervals.isEmpty {
                isEmpty = true
                fields[field] = []
                pointFields = field + 1
                break
            }
            guard prefixes.count * bounds.intervals.count <= rangesMax else {
                leavesLongList = field == 0 && bounds.isPoints && bounds.intervals.count <= Self.listedMax
                break
            }
            fields[field] = isHashed ? Self.hashed(bounds.intervals) : bounds.intervals
            guard bounds.isPoints else {
                hasRange = true
                ranges = prefixes.flatMap { prefix in
                    bounds.intervals.compactMap { range(prefix, $0, index.descending[field]) }
                }
                break
            }
            prefixes = prefixes.flatMap { prefix in
                bounds.intervals.map { interval in
                    var key: [UInt8] = []
                    key.reserveCapacity(prefix.count + Self.usualValueBytes)
                    key += prefix
                    index.extractor.append(folded: interval.lower, field: field, to: &key)
                    StoredValue.shorten(&key, from: prefix.count)
                    return key
                }
            }
            pointFields = field + 1
        }
        let bounded = index.paths.prefix(pointFields + (hasRange ? 1 : 0))
        // Entries have the position of the first field that holds cells.
        let other = bounded.indices.first { !index.extractor.holdsValue(inField: $0) }
        var decidedPlace: FieldPath?
        if let other, case .cell(let grid) = index.extractor.fields[other].content {
            place = PlaceCondition(filter, at: index.paths[other])
            // A 2d index also has a position for a document of one pair, which no condition takes for a point.
            if grid == .sphere, !index.flags.hasArrays(inField: other) { decidedPlace = index.paths[other] }
        }
        isExact =
            (index.extractor.holdsValuesOnly || decidedPlace != nil) && index.collation == nil
            && filter.isDecided(
                byKeysAt: bounded.prefix(upTo: other ?? bounded.endIndex),
                arrays: index.arrayFields.map { index.paths[$0] }, excluding: excluding, place: decidedPlace)
        if !hasRange, !isEmpty {
            ranges = prefixes.map(KeyRange.init(prefix:))
        }
        if let wildcard {
            paths.insert(FieldPath(unchecked: "$_path"), at: wildcard.place)
            mayRepeat = true
            if pointFields == wildcard.place, !isEmpty { choosePath(behind: prefixes, index, wildcard, filter) }
        }
        sortRanges()
    }

    private mutating func sortRanges() {
        ranges.sort { ByteOrder.compare($0.lower, $1.lower[...]) < 0 }
        guard isWidened else { return }
        isExact = false
        ranges = ranges.reduce(into: []) { joined, next in
            guard let last = joined.last, next.lower.lexicographicallyPrecedes(last.upper) else {
                return joined.append(next)
            }
            if last.upper.lexicographicallyPrecedes(next.upper) { joined[joined.count - 1].upper = next.upper }
        }
    }

    /// Of the paths that the filter constrains, a wildcard index is scanned at the one that leaves least.
    ///
    /// - Parameter prefixes: the values of the fields before the wildcard.
    private mutating func choosePath(
        behind prefixes: [[UInt8]], _ index: IndexState, _ wildcard: WildcardPaths, _ filter: Filter
    ) {
        var best: (cost: Int, path: FieldPath, bounds: PathBounds?)?
        for path in filter.constrainedPaths where best?.cost != 0 {
            let condition = filter.wildcardCondition(
                on: path, in: wildcard, multikey: index.isMultikey, collation: index.collation,
                listedMax: Self.rangesMax)
            switch condition {
            case .values(let bounds) where prefixes.count * bounds.intervals.count <= Self.rangesMax:
                let cost = bounds.isPoints || bounds.intervals.isEmpty ? 0 : 1
                if cost < best?.cost ?? .max { best = (cost, path, bounds) }
            case .exists: best = best ?? (2, path, nil)
            default: continue
            }
        }
        guard let (cost, path, bounds) = best else { return }
        let (place, name) = (wildcard.place, Value(path.string))
        paths[place + 1] = path
        (pointFields, hasRange, includesMissing) = (place + (cost == 0 ? 1 : 0), cost > 0, false)
        guard let bounds else {
            // The path itself, and all paths that go on with a dot.
            let names = [
                ValueInterval(point: name), ValueInterval(Value("\(path)."), Value("\(path)/"), includesUpper: false),
            ]
            fields[place] = names
            ranges = prefixes.flatMap { prefix in names.compactMap { range(prefix, $0, false) } }
            return
        }
        (fields[place], fields[place + 1], mayRepeat) = ([ValueInterval(point: name)], bounds.intervals, false)
        ranges = prefixes.flatMap { prefix in
            var prefix = prefix
            index.extractor.append(name, field: place, to: &prefix)
            return bounds.intervals.compactMap { range(prefix, $0, index.descending[place + 1]) }
        }
    }

    private static func hashed(_ intervals: [ValueInterval]) -> [ValueInterval] {
        intervals.map { ValueInterval(point: .int64(IndexKeyExtractor.hash($0.lower))) }
    }

    /// Whether a field is pinned to one value.
    func isConstant(_ field: Int) -> Bool { field < pointFields && fields[field].count == 1 }

    /// Whether the filter narrows the scan at all.
    var isBounded: Bool { pointFields > 0 || hasRange }

    private static func includesMissing(_ intervals: [ValueInterval]) -> Bool {
        intervals.contains { interval in
            Value.compare(interval.lower, .null) <= 0 && Value.compare(.null, interval.upper) <= 0
        }
    }

    private mutating func range(_ prefix: [UInt8], _ interval: ValueInterval, _ isDescending: Bool) -> KeyRange? {
        func key(_ value: Value, after: Bool, isEnd: Bool = false) -> [UInt8] {
            var key = prefix
            KeyEncoding.append(value, descending: isDescending, to: &key)
            var after = after
            if key.count - prefix.count > StoredValue.bytesMax {
                // All values that begin so are in no order, and within the range.
                key.removeSubrange((prefix.count + StoredValue.bytesMax)...)
                after = isEnd
                isWidened = true
            }
            return after ? ByteOrder.successor(ofPrefix: key) ?? key : key
        }
        let range =
            isDescending
            ? KeyRange(
                lower: key(interval.upper, after: !interval.includesUpper),
                upper: key(interval.lower, after: interval.includesLower, isEnd: true))
            : KeyRange(
                lower: key(interval.lower, after: !interval.includesLower),
                upper: key(interval.upper, after: interval.includesUpper, isEnd: true))
        return ByteOrder.compare(range.lower, range.upper[...]) < 0 ? range : nil
    }
}
