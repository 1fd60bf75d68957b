import CairnBSON

/// `$geoWithin` or `$geoIntersects`. On the plane only points lie within anything.
enum GeoPredicate: Equatable, Sendable {
    case inBox(Box)
    case inCircle(Position, radius: Double)
    case inPolygon([Position])
    case within(SphereShape)
    case intersects(SphereShape)

    /// - Throws: code 2.
    init(_ name: String, _ value: Value) throws(QueryError) {
        guard let given = value.asDocument?.removing("$uniqueDocs"), let shape = given.first, given.count == 1 else {
            throw QueryError(.badValue, "\(name) needs an object with one geometry: \(brief: value)")
        }
        let unsupported = QueryError(.badValue, "\(name) does not take such a geometry: \(brief: value)")
        let isWithin = name != "$geoIntersects"
        if shape.name == "$geometry" {
            switch try Geometry(query: shape.value) {
            case .point(let point) where !isWithin:
                try point.checkOnSphere()
                self = .intersects(SphereShape(around: point, radius: nil))
            case .shape(let shape) where !isWithin: self = .intersects(shape)
            case .shape(let shape) where shape.hasArea: self = .within(shape)
            default: throw unsupported
            }
            return
        }
        guard isWithin, let operands = shape.value.container?.map(\.value) else { throw unsupported }
        try self.init(shape.name, operands)
    }

    private init(_ shape: BSONString, _ operands: [Value]) throws(QueryError) {
        try WorkMeter.pass(4 * operands.count)
        switch shape {
        case "$box" where operands.count >= 2:
            self = .inBox(Box(around: [try Position(operands[0]), try Position(operands[1])]))
        case "$polygon" where operands.count >= 3:
            self = .inPolygon(try operands.map { (point) throws(QueryError) in try Position(point) })
        case "$center" where operands.count == 2, "$centerSphere" where operands.count == 2:
            let center = try Position(operands[0])
            guard let radius = operands[1].numericDouble, radius >= 0 else {
                throw QueryError(.badValue, "Radius must be a non-negative number: \(brief: operands[1])")
            }
            if shape == "$centerSphere" { try center.checkOnSphere() }
            self =
                shape == "$center"
                ? .inCircle(center, radius: radius) : .within(SphereShape(around: center, radius: radius))
        default:
            throw QueryError(
                .badValue,
                "unknown or malformed geo specifier \(shape): $box takes two corners, $polygon three points or more, "
                    + "$center and $centerSphere a point and a radius")
        }
    }

    func matches(_ value: Value?) throws(QueryError) -> Bool {
        guard let value, let geometry = try Geometry.ifStored(value) else { return false }
        return try matches(geometry: geometry)
    }

    func matches(geometry: Geometry) throws(QueryError) -> Bool {
        switch (self, geometry) {
        case (.within(let shape), _): return try shape.contains(geometry)
        case (.intersects(let shape), _): return try shape.intersects(geometry)
        case (_, .shape): return false
        case (.inBox(let box), .point(let point)): return box.nearest(to: point) == point
        case (.inCircle(let center, let radius), .point(let point)): return center.flatDistance(to: point) <= radius
        case (.inPolygon(let corners), .point(let point)):
            try WorkMeter.count(corners.count >> 2)
            return Self.polygon(corners, contains: point)
        }
    }

    /// Whether all that matches it matches `other` for sure: it is the same, or has polygons within the other's.
    func implies(_ other: GeoPredicate) -> Bool {
        guard self != other else { return true }
        guard case .within(let inner) = self, case .within(let outer) = other, !inner.isCap, !outer.isCap else {
            return false
        }
        return (try? outer.contains(.shape(inner))) ?? false
    }

    /// By the parity of the edges that a ray to the right crosses. A point on an edge is within.
    private static func polygon(_ corners: [Position], contains point: Position) -> Bool {
        var (isInside, from) = (false, corners[corners.count - 1])
        for to in corners {
            defer { from = to }
            let side = (to.x - from.x) * (point.y - from.y) - (to.y - from.y) * (point.x - from.x)
            if side == 0, Box(around: [from, to]).nearest(to: point) == point { return true }
            if (from.y > point.y) != (to.y > point.y), (side > 0) == (to.y > from.y) { isInside.toggle() }
        }
        return isInside
    }

    var shape: SphereShape? {
        switch self {
        case .within(let shape), .intersects(let shape): shape
        case .inBox, .inCircle, .inPolygon: nil
        }
    }

    /// Rectangles outside of which no point matches.
    var bounds: [Box] {
        switch self {
        case .inBox(let box): [box]
        case .inCircle(let center, let radius):
            [Box(around: [-radius, radius].map { Position(x: center.x + $0, y: center.y + $0) })]
        case .inPolygon(let corners): [Box(around: corners)]
        case .within(let shape), .intersects(let shape): shape.bounds
        }
    }
}
