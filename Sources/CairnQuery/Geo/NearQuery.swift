import CS2
import CairnBSON

/// `$near`, `$nearSphere` or `$geoNear`: the documents that have a place, the nearest first.
package struct NearQuery: Sendable {
    /// What distances are measured in.
    enum Unit: Sendable {
        /// That of the coordinates.
        case flat
        case radians
        case metres
    }

    /// As MongoDB has it: that of the equator.
    private static let earthRadiusMetres = 6_378_100.0

    /// Nil for a `$geoNear` that leaves it to an index, where none is known.
    package let path: FieldPath?
    private let center: Position
    private let unit: Unit
    private var (least, most) = (0.0, Double.infinity)

    static func isOperator(_ name: BSONString) -> Bool {
        name == "$near" || name == "$nearSphere" || name == "$geoNear"
    }

    /// - Parameter point: GeoJSON, which is measured from in metres, or a legacy pair.
    init(path: FieldPath?, point: Value, isSpherical: Bool, least: Double?, most: Double?) throws(QueryError) {
        self.path = path
        if point.type == .array || point.asDocument?.first?.value.isNumber == true {
            (center, unit) = (try Position(point), isSpherical ? .radians : .flat)
        } else if let position = try Geometry(query: point).asPoint {
            (center, unit) = (position, .metres)
        } else {
            throw QueryError(.badValue, "$near requires a point, given \(brief: point)")
        }
        guard unit == .flat || center.isOnSphere else {
            throw QueryError(.badValue, "Legacy point is out of bounds for spherical query")
        }
        (self.least, self.most) = (least ?? 0, most ?? .infinity)
    }

    /// - Parameter condition: begins with such an operator.
    init(path: FieldPath, parsing condition: Document) throws(QueryError) {
        guard let first = condition.first, let operand = first.value.container else {
            throw QueryError(.badValue, "$near must be an object or an array: \(brief: condition)")
        }
        var (point, others) = (first.value, Array(condition.dropFirst()))
        var (least, most): (Double?, Double?) = (nil, nil)
        let geometry = operand["$geometry"]
        if let geometry {
            guard others.isEmpty, geometry.asDocument?["type"] == "Point" else {
                throw QueryError(
                    .badValue, "$near takes a GeoJSON point, with its distances inside: \(brief: condition)")
            }
            (point, others) = (geometry, operand.filter { $0.name != "$geometry" })
        } else if operand.count == 3, operand.allSatisfy(\.value.isNumber) {
            let numbers = operand.map(\.value)
            (point, most) = (.array([numbers[0], numbers[1]]), numbers[2].numericDouble)
        }
        for element in others where element.name != "$uniqueDocs" {
            let isLeast = element.name == "$minDistance"
            guard isLeast || element.name == "$maxDistance" else {
                throw QueryError(
                    geometry == nil ? ErrorCode(34413) : .badValue,
                    "invalid argument in geo near query: \(element.name)")
            }
            guard let distance = element.value.numericDouble, distance >= 0 else {
                let code = ErrorCode((isLeast ? 16893 : 16895) + (element.value.isNumber ? 1 : 0))
                throw QueryError(
                    geometry == nil ? code : .badValue, "\(element.name) must be a number that is not negative")
            }
            if isLeast { least = distance } else { most = distance }
        }
        try self.init(path: path, point: point, isSpherical: first.name == "$nearSphere", least: least, most: most)
    }

    // MARK: - Distances

    private var scale: Double { unit == .metres ? Self.earthRadiusMetres : 1 }

    /// Nil for a position that is none of the globe's, where the query is.
    package func distance(to point: Position) -> Double? {
        if unit == .flat { return center.flatDistance(to: point) }
        return point.isOnSphere ? cairn_point_distance(center.spherical, point.spherical) * scale : nil
    }

    /// The one of the document's places that is nearest; nil when it has none.
    package func nearest(in document: Document) throws(QueryError) -> (distance: Double, place: Value)? {
        var best: (distance: Double, place: Value)?
        func consider(_ place: Value) throws(QueryError) -> Bool {
            try WorkMeter.pass(4)
            guard let geometry = try Geometry.ifStored(place) else { return false }
            let found: Double? =
                switch geometry {
                case .point(let point): distance(to: point)
                case .shape(let shape): unit == .flat ? nil : shape.distance(to: center) * scale
                }
            if let found, found < best?.distance ?? .infinity { best = (found, place) }
            return true
        }
        for value in path?.leaves(in: document) ?? [] where try !consider(value) {
            // A `2d` index takes an array or a document of pairs.
            for element in value.container ?? Document() { _ = try consider(element.value) }
        }
        return best
    }

    package func allows(_ distance: Double) -> Bool { least <= distance && distance <= most }

    func matches(_ document: Document) throws(QueryError) -> Bool {
        try nearest(in: document).map { allows($0.distance) } ?? false
    }

    // MARK: - Indexes

    /// Whether an index with that grid serves it, as in MongoDB: GeoJSON needs the sphere, flat distances the plane.
    ///
    /// - Throws: code 16433 for a point outside of the plane.
    package func isServed(by grid: Grid) throws(QueryError) -> Bool {
        guard case .plane(let side) = grid else { return unit != .flat }
        guard unit != .flat || side.contains(center.x) && side.contains(center.y) else {
            throw QueryError(ErrorCode(16433), "point not in interval of [ \(side.lowerBound), \(side.upperBound) ]")
        }
        return unit != .metres
    }

    /// No point of the cell is nearer; nil when none is at a distance that the query allows.
    package func leastDistance(to cell: Cell, of grid: Grid) -> Double? {
        let distances = grid.distances(from: center, to: cell, isSpherical: unit != .flat)
        let nearest = distances.lowerBound * scale
        return nearest <= most && distances.upperBound * scale >= least ? nearest : nil
    }
}
