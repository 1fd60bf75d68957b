import CS2
import CairnBSON

/// Where something is: a legacy pair of coordinates, or GeoJSON (RFC 7946).
enum Geometry: Sendable {
    case point(Position)
    case shape(SphereShape)

    /// Reads what a document has.
    ///
    /// - Throws: code 2 for what is no geometry.
    init(stored value: Value) throws(QueryError) { try self.init(value, isQuery: false) }

    /// Reads the `$geometry` of a query. Only there may a polygon be larger than a hemisphere.
    init(query value: Value) throws(QueryError) { try self.init(value, isQuery: true) }

    private init(_ value: Value, isQuery: Bool) throws(QueryError) {
        guard let fields = value.container else {
            throw QueryError(.badValue, "geo element must be an array or object: \(brief: value)")
        }
        if value.type == .array || fields.first?.value.isNumber == true {
            self = .point(try Position(value, allowsMore: !isQuery))
        } else if fields["type"] == "Point" {
            _ = try GeoJSON.isOriented(fields, mayBe: false)
            self = .point(try GeoJSON.position(fields["coordinates"]))
        } else {
            self = .shape(try SphereShape(fields, mayBeOriented: isQuery))
        }
    }

    /// What a document has, if that is a geometry.
    static func ifStored(_ value: Value) throws(QueryError) -> Geometry? {
        guard value.container != nil else { return nil }
        do throws(QueryError) { return try Geometry(stored: value) } catch  where error.code == .badValue { return nil }
    }

    var asPoint: Position? { if case .point(let point) = self { point } else { nil } }
}

/// Points, lines and polygons on the globe, or a cap of it. Their edges are arcs of great circles.
@safe
final class SphereShape: Equatable, Sendable {
    private enum Source: Equatable {
        case geoJSON(Document)
        case around(Position, radius: Double?)
    }

    // Safety: the shape is not changed after `init`, and S2 lets any number of threads call its const methods.
    private nonisolated(unsafe) let handle: OpaquePointer
    private let source: Source
    private let vertexCount: Int
    private let partCount: Int
    /// Whether anything can lie within it.
    let hasArea: Bool

    /// What it takes to check and index a vertex.
    private static let stepsOfVertex = 64

    init(_ geoJSON: Document, mayBeOriented: Bool) throws(QueryError) {
        var reader = GeoJSON()
        try reader.read(geoJSON, mayBeOriented: mayBeOriented)
        (source, vertexCount) = (.geoJSON(geoJSON), reader.vertexCount)
        partCount = reader.points.count + reader.lines.count + reader.polygons.count
        hasArea = !reader.polygons.isEmpty
        try WorkMeter.pass(Self.stepsOfVertex * vertexCount)
        unsafe handle = cairn_shape_new()
        func check(_ mistake: UnsafePointer<CChar>?) throws(QueryError) {
            if let mistake = unsafe mistake { throw QueryError(.badValue, unsafe String(cString: mistake)) }
        }
        for point in reader.points { unsafe cairn_shape_add_point(handle, point.spherical) }
        for line in reader.lines { try unsafe check(cairn_shape_add_line(handle, line.map(\.spherical), line.count)) }
        for rings in reader.polygons {
            let (vertices, sizes) = (rings.joined().map(\.spherical), rings.map(\.count))
            try unsafe check(cairn_shape_add_polygon(handle, vertices, sizes, sizes.count, reader.isOriented))
        }
    }

    /// - Parameter radius: in radians; nil for the point alone.
    init(around center: Position, radius: Double?) {
        (source, vertexCount, partCount, hasArea) = (.around(center, radius: radius), 1, 1, radius != nil)
        unsafe handle = cairn_shape_new()
        if let radius {
            unsafe cairn_shape_set_cap(handle, center.spherical, radius)
        } else {
            unsafe cairn_shape_add_point(handle, center.spherical)
        }
    }

    deinit { unsafe cairn_shape_free(handle) }

    /// Of shapes that were written alike.
    static func == (left: SphereShape, right: SphereShape) -> Bool { left.source == right.source }

    var isCap: Bool { if case .around(_, _?) = source { true } else { false } }

    func contains(_ geometry: Geometry) throws(QueryError) -> Bool {
        try count(against: geometry)
        switch geometry {
        case .point(let point): return unsafe point.isOnSphere && cairn_shape_contains_point(handle, point.spherical)
        case .shape(let other): return unsafe cairn_shape_contains(handle, other.handle)
        }
    }

    func intersects(_ geometry: Geometry) throws(QueryError) -> Bool {
        try count(against: geometry)
        switch geometry {
        case .point(let point): return unsafe point.isOnSphere && cairn_shape_intersects_point(handle, point.spherical)
        case .shape(let other): return unsafe cairn_shape_intersects(handle, other.handle)
        }
    }

    /// Each part of one is compared with each part of the other, in one call that nothing interrupts.
    private func count(against geometry: Geometry) throws(QueryError) {
        guard case .shape(let other) = geometry else { return try WorkMeter.count(8 * partCount + vertexCount >> 3) }
        let steps = 8 * (partCount * other.vertexCount + other.partCount * vertexCount)
        guard partCount * other.partCount <= Self.pairsMax else {
            throw QueryError(
                .badValue,
                "geometries of \(partCount) and \(other.partCount) parts are too many to compare: their product may "
                    + "be \(Self.pairsMax); ask for fewer parts at a time")
        }
        try WorkMeter.count(steps)
    }

    private static let pairsMax = 1_000_000

    /// In radians; 0 within it.
    func distance(to point: Position) -> Double { unsafe cairn_shape_distance(handle, point.spherical) }

    /// Of longitudes and latitudes; two where it lies over the date line.
    var bounds: [Box] {
        let box = unsafe cairn_shape_bound(handle)
        let (west, east) = (box.low.longitude, box.high.longitude)
        return (west <= east ? [(west, east)] : [(west, 180), (-180, east)]).map {
            Box(around: [Position(x: $0, y: box.low.latitude), Position(x: $1, y: box.high.latitude)])
        }
    }

    /// - Parameter countMax: 6 at least.
    func covering(levelMax: Int, countMax: Int) throws(QueryError) -> [Cell] {
        try WorkMeter.pass(256 * countMax * partCount + 16 * vertexCount)
        var ids = [UInt64](repeating: 0, count: countMax)
        let count = unsafe cairn_shape_cover(handle, Int32(levelMax), &ids, countMax)
        return ids.prefix(count).map(Cell.init)
    }
}
