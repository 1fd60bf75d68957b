import CairnBSON

// Both kinds of index on places keep the ids of a ``Grid``'s cells in the place of a geometry. The value of an entry
// is the position, where the document has one point and nothing else in the first such field: `$near` then needs no
// document to know how far it is.

/// `2dsphere`: points, lines and polygons on the globe, by the cells of S2 that cover them.
struct SphereIndex: IndexKind {
    static let traits = IndexTraits(
        name: "2dsphere", options: ["2dsphereIndexVersion", "coarsestIndexedLevel", "finestIndexedLevel"],
        rules: "cells-1", bytesOfEntry: 64)

    let sourcePaths: [FieldPath]
    let fields: [KeyField]

    init(pattern: Document, options _: Document, isSparse _: Bool) throws(QueryError) {
        (sourcePaths, fields) = try IndexKinds.fields(of: pattern, naming: ("2dsphere", .cell(.sphere)))
    }

    /// The options tune MongoDB's index and change no answer. They are checked and listed, and otherwise unused.
    static func canonical(_ pattern: Document, _ specification: Document) throws(QueryError) -> (Document, Document) {
        let version = try IndexKinds.number("2dsphereIndexVersion", in: specification) ?? 3
        guard [1, 2, 3].contains(version) else {
            throw QueryError(.cannotCreateIndex, "unsupported 2dsphereIndexVersion: only 1, 2 and 3 exist")
        }
        let coarsest = try IndexKinds.number("coarsestIndexedLevel", in: specification) ?? 0
        let finest = try IndexKinds.number("finestIndexedLevel", in: specification) ?? 30
        guard coarsest >= 0 else { throw QueryError(ErrorCode(16747), "coarsestIndexedLevel must be >= 0") }
        guard finest <= 30 else { throw QueryError(ErrorCode(16748), "finestIndexedLevel must be <= 30") }
        guard finest >= coarsest else {
            throw QueryError(ErrorCode(16749), "finestIndexedLevel must be >= coarsestIndexedLevel")
        }
        var options: Document = ["2dsphereIndexVersion": .int32(Int32(version))]
        for name in traits.options.dropFirst() { specification[name].map { options.append(name, $0) } }
        return (pattern, options)
    }

    /// - Throws: code 16755 for what is no geometry.
    func extract(from document: Document) throws(QueryError) -> IndexKeyExtractor.Extraction {
        try placed(document) { (value) throws(QueryError) in
            if value.isNullish || value.container?.isEmpty == true { return [] }
            do throws(QueryError) {
                let geometry = try Geometry(stored: value)
                if case .point(let point) = geometry { try point.checkOnSphere() }
                return [geometry]
            } catch  where error.code == .badValue {
                throw QueryError(ErrorCode(16755), "Can't extract geo keys: \(brief: document)  \(error.message)")
            }
        }
    }
}

/// `2d`: pairs of coordinates on a square, by their geohashes.
struct PlaneIndex: IndexKind {
    static let traits = IndexTraits(
        name: "2d", options: ["bits", "min", "max"], refusedOptions: ["collation": .cannotCreateIndex],
        rules: "cells-1")

    let sourcePaths: [FieldPath]
    let fields: [KeyField]
    private let side: ClosedRange<Double>

    init(pattern: Document, options: Document, isSparse _: Bool) throws(QueryError) {
        let (low, high) = (options["min"]?.numericDouble ?? -180, options["max"]?.numericDouble ?? 180)
        guard low < high, (high - low).isFinite else {
            throw QueryError(
                .invalidOptions,
                "region for hash must be valid and have positive area, but [\(low), \(high)] was specified")
        }
        side = low...high
        (sourcePaths, fields) = try IndexKinds.fields(of: pattern, naming: ("2d", .cell(.plane(side))))
        guard fields.count(where: { $0.content != .value }) == 1 else {
            throw QueryError(ErrorCode(16800), "can't have 2 geo fields")
        }
        guard fields[0].content != .value else { throw QueryError(ErrorCode(16801), "2d has to be first in index") }
    }

    /// `bits` tunes MongoDB's index and changes no answer. It is checked and listed, and otherwise unused.
    static func canonical(_ pattern: Document, _ specification: Document) throws(QueryError) -> (Document, Document) {
        var options = Document()
        if let bits = try IndexKinds.number("bits", in: specification) {
            guard bits >= 1, bits <= 32 else {
                throw QueryError(.invalidOptions, "bits for hash must be > 0 and <= 32")
            }
            options.append("bits", .int32(Int32(bits)))
        }
        for name in ["min", "max"] {
            try IndexKinds.number(name, in: specification).map { options.append(name, .double($0)) }
        }
        return (pattern, options)
    }

    /// - Throws: MongoDB's codes for what is no pair, or lies outside of the square.
    func extract(from document: Document) throws(QueryError) -> IndexKeyExtractor.Extraction {
        try placed(document) { (value) throws(QueryError) in
            guard let given = value.container, let first = given.first else { return [] }
            let pairs = first.value.isNumber ? [value] : given.map(\.value)
            return try pairs.filter { $0.container?.isEmpty != true }.map(point)
        }
    }

    private func point(_ value: Value) throws(QueryError) -> Geometry {
        guard let pair = value.container else {
            throw QueryError(ErrorCode(16804), "location object expected, location array not in correct format")
        }
        guard pair.count > 1 else { throw QueryError(ErrorCode(13068), "geo field only has 1 element") }
        guard let point = try? Position(value, allowsMore: true, isChecked: false) else {
            throw QueryError(ErrorCode(13026), "geo values must be 'legacy coordinate pairs' for 2d indexes")
        }
        guard side.contains(point.x), side.contains(point.y) else {
            throw QueryError(
                ErrorCode(13027), "point not in interval of [ \(side.lowerBound), \(side.upperBound) ]: \(brief: value)"
            )
        }
        return .point(point)
    }
}

/// Keys of one document, beyond which its arrays are not multiplied with each other.
private let combinationsMax = 1_000_000

extension IndexKind {
    /// A key for each combination of the fields' values and cells; none for a document without a place.
    ///
    /// - Parameter geometries: reads a value of a field that holds cells.
    fileprivate func placed(
        _ document: Document, _ geometries: (Value) throws(QueryError) -> [Geometry]
    ) throws(QueryError) -> IndexKeyExtractor.Extraction {
        var keys: [[Value]] = [[]]
        var (arrays, isPlaced) = (UInt32(0), false)
        var position: [UInt8]?
        for (number, (path, field)) in zip(sourcePaths, fields).enumerated() {
            var values: [Value] = []
            if case .cell(let grid) = field.content {
                var found: [Geometry] = []
                for value in path.leaves(in: document) { found += try geometries(value) }
                for geometry in found { values += try grid.cells(of: geometry).map(\.key) }
                let point = found.count == 1 ? found[0].asPoint : nil
                position = position ?? point?.storedBytes ?? []
                // Queries then look for cells above the leaves too, and may meet a document twice.
                if point == nil, !found.isEmpty { arrays |= 1 << number }
                isPlaced = isPlaced || !found.isEmpty
            } else {
                let extracted = try OrderedIndex(paths: [path]).extract(from: document)
                values = extracted.keys.map { $0[0] }
                if extracted.isMultikey { arrays |= 1 << number }
            }
            guard keys.count * values.count <= combinationsMax else {
                throw QueryError(ErrorCode(16755), "Can't extract geo keys: they would be more than \(combinationsMax)")
            }
            try WorkMeter.pass(4 * keys.count * values.count)
            keys = keys.flatMap { key in (values.isEmpty ? [.null] : values).map { key + [$0] } }
        }
        return isPlaced ? .annotated(keys.map { ($0, position ?? []) }, arrays: arrays) : .none
    }
}
