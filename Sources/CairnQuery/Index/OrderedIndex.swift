import CairnBSON

/// The usual index: its keys are the values of some fields, in their order.
///
/// A path through an array gives a key for each element (a multikey index); an empty array gives undefined, a missing
/// field null. Only one array of a document may be spread out by one index.
struct OrderedIndex: IndexKind {
    static let traits = IndexTraits(name: "btree", hasEveryDocument: true)

    let sourcePaths: [FieldPath]
    let fields: [KeyField]
    private let isSparse: Bool

    init(pattern: Document, options _: Document, isSparse: Bool) throws(QueryError) {
        (sourcePaths, fields) = try IndexKinds.fields(of: pattern)
        self.isSparse = isSparse
    }

    /// For those who spread arrays as an index does.
    init(paths: [FieldPath], isSparse: Bool = false) {
        (sourcePaths, fields, self.isSparse) = (paths, paths.map { _ in KeyField(content: .value) }, isSparse)
    }

    /// - Throws: code 171 (CannotIndexParallelArrays).
    func extract(from document: Document) throws(QueryError) -> IndexKeyExtractor.Extraction {
        var found: [IndexKeyExtractor.Field] = []
        found.reserveCapacity(sourcePaths.count)
        var isAnyThere = false
        for path in sourcePaths {
            switch path.plainValue(in: document) {
            case .value(let value, let position):
                found.append(IndexKeyExtractor.Field(value: value, position: position))
                isAnyThere = true
            case .missing: found.append(IndexKeyExtractor.Field(value: .null, position: nil))
            case .array:
                var spread = ArraySpread(paths: sourcePaths, skipsMissing: isSparse)
                try spread.run(document)
                return isSparse && !spread.foundAny || spread.keys.isEmpty
                    ? .none : .spread(spread.keys, arrays: spread.arrays)
            }
        }
        return isSparse && !isAnyThere ? .none : .plain(found)
    }
}

/// Extraction when an array is in the way: follow every path to the first array, spread that array for all paths that
/// reach it, and go on with each of its elements.
private struct ArraySpread {
    private enum Slot {
        case done(Value)
        case missing
        /// The value reached so far, and the next component to resolve in it.
        case open(Value, Int)
    }

    let paths: [FieldPath]
    private(set) var keys: [[Value]] = []
    private(set) var arrays: UInt32 = 0
    private(set) var foundAny = false

    /// Whether there is no key of which all values are missing.
    private let skipsMissing: Bool

    init(paths: [FieldPath], skipsMissing: Bool) {
        self.paths = paths
        self.skipsMissing = skipsMissing
    }

    mutating func run(_ document: Document) throws(QueryError) {
        try step(paths.map { _ in .open(.document(document), 0) })
    }

    private mutating func step(_ slots: [Slot]) throws(QueryError) {
        var slots = slots
        var outermost: (prefix: ArraySlice<FieldPath.Component>, array: BSONArray)?
        for index in slots.indices {
            slots[index] = resolve(slots[index], paths[index])
            guard case .open(.array(let array), let next) = slots[index], next < outermost?.prefix.count ?? .max else {
                continue
            }
            outermost = (paths[index].components[..<next], array)
        }
        guard let (arrayPrefix, array) = outermost else {
            if skipsMissing, slots.allSatisfy({ if case .missing = $0 { true } else { false } }) { return }
            keys.append(slots.map { if case .done(let value) = $0 { value } else { .null } })
            return
        }
        for case (let path, .open(_, let next)) in zip(paths, slots) where !path.components.starts(with: arrayPrefix) {
            throw QueryError(
                .cannotIndexParallelArrays,
                "cannot index parallel arrays [\(path.components[next - 1].name)] [\(arrayPrefix.last?.name ?? "")]")
        }
        for case (let field, .open) in slots.enumerated() { arrays |= 1 << field }
        if array.isEmpty {
            try step(
                slots.enumerated().map { index, slot in
                    guard case .open = slot else { return slot }
                    return paths[index].components.count == arrayPrefix.count ? .done(.undefined) : .missing
                })
            foundAny = true
            return
        }
        for element in array {
            var next = slots
            for index in slots.indices {
                // An array that a position in this one has led to is spread in a later step.
                guard case .open(_, let component) = slots[index], component == arrayPrefix.count else { continue }
                if component == paths[index].components.count {
                    next[index] = .done(element)
                    foundAny = true
                } else if case .document = element {
                    next[index] = .open(element, component)
                } else {
                    next[index] = .missing
                }
            }
            try step(next)
        }
    }

    /// Follows a path until it ends, is missing or stands before an array that has to be spread.
    private mutating func resolve(_ slot: Slot, _ path: FieldPath) -> Slot {
        guard case .open(var value, var index) = slot else { return slot }
        while true {
            switch value {
            case .array(let array):
                // A position in the path picks one element instead of spreading the array.
                if index < path.components.count, let position = path.components[index].index,
                    let element = array[position]
                {
                    value = element
                    index += 1
                    if index == path.components.count {
                        foundAny = true
                        return .done(element)
                    }
                } else {
                    return .open(value, index)
                }
            case .document(let document) where index < path.components.count:
                guard let inner = document[path.components[index].name] else { return .missing }
                value = inner
                index += 1
                if index == path.components.count {
                    if case .array = inner { continue }
                    foundAny = true
                    return .done(inner)
                }
            default: return .missing
            }
        }
    }
}
