import CairnBSON

/// Reads GeoJSON into points, lines and polygons. Whether these are valid on the sphere is S2's to say.
struct GeoJSON {
    private(set) var points: [Position] = []
    private(set) var lines: [[Position]] = []
    /// Each has its shell and then its holes, without their closing vertices.
    private(set) var polygons: [[[Position]]] = []
    /// Whether the polygon is what lies to the left of its ring, and not the smaller side.
    private(set) var isOriented = false
    private(set) var vertexCount = 0

    /// S2 compares each hole of a polygon with each other one, in a call that nothing interrupts.
    private static let ringsMax = 10_000

    /// - Throws: code 2.
    mutating func read(_ geometry: Document, mayBeOriented: Bool, isPart: Bool = false) throws(QueryError) {
        let (type, coordinates) = (geometry["type"]?.stringValue, geometry["coordinates"])
        isOriented = try Self.isOriented(geometry, mayBe: mayBeOriented && type == "Polygon")
        switch type {
        case "Point": try addPoint(coordinates)
        case "LineString": try addLine(coordinates)
        case "Polygon": try addPolygon(coordinates)
        case "MultiPoint": for part in try Self.list(coordinates, "MultiPoint coordinates") { try addPoint(part) }
        case "MultiLineString":
            for part in try Self.list(coordinates, "MultiLineString coordinates") { try addLine(part) }
        case "MultiPolygon": for part in try Self.list(coordinates, "MultiPolygon coordinates") { try addPolygon(part) }
        case "GeometryCollection":
            guard !isPart else { throw QueryError(.badValue, "GeometryCollections cannot be nested") }
            for part in try Self.list(geometry["geometries"], "GeometryCollection geometries") {
                try read(part.asDocument ?? Document(), mayBeOriented: false, isPart: true)
            }
        default: throw QueryError(.badValue, "unknown GeoJSON type: \(brief: geometry)")
        }
    }

    private mutating func addPoint(_ coordinates: Value?) throws(QueryError) {
        points.append(try Self.position(coordinates))
        vertexCount += 1
    }

    private mutating func addLine(_ coordinates: Value?) throws(QueryError) {
        let line = try vertices(coordinates)
        guard line.count >= 2 else { throw QueryError(.badValue, "GeoJSON LineString must have at least 2 vertices") }
        lines.append(line)
    }

    private mutating func addPolygon(_ coordinates: Value?) throws(QueryError) {
        var rings: [[Position]] = []
        for given in try Self.list(coordinates, "Polygon coordinates") {
            let ring = try vertices(given)
            guard ring.first == ring.last else {
                throw QueryError(.badValue, "Loop is not closed, first vertex does not equal last: \(brief: given)")
            }
            guard ring.count > 3 else {
                throw QueryError(.badValue, "Loop must have at least 3 different vertices: \(brief: given)")
            }
            rings.append(ring.dropLast())
        }
        guard !isOriented || rings.count == 1 else {
            throw QueryError(.badValue, "Only one simple loop is allowed in a big polygon")
        }
        guard rings.count <= Self.ringsMax else {
            throw QueryError(.badValue, "a polygon may have \(Self.ringsMax) rings, not \(rings.count)")
        }
        try WorkMeter.pass(rings.count * rings.count / 8)
        polygons.append(rings)
    }

    /// A vertex that repeats the one before it is left out.
    private mutating func vertices(_ coordinates: Value?) throws(QueryError) -> [Position] {
        var found: [Position] = []
        for given in try Self.list(coordinates, "GeoJSON coordinates") {
            let vertex = try Self.position(given)
            if vertex != found.last { found.append(vertex) }
        }
        vertexCount += found.count
        return found
    }

    private static func list(_ value: Value?, _ name: String) throws(QueryError) -> BSONArray {
        guard let array = value?.asArray, !array.isEmpty else {
            throw QueryError(.badValue, "\(name) must be an array with at least 1 element")
        }
        try WorkMeter.pass(array.document.byteCount >> 3)
        return array
    }

    static func position(_ coordinates: Value?) throws(QueryError) -> Position {
        let position = try Position(coordinates ?? .null, allowsMore: true)
        try position.checkOnSphere()
        return position
    }

    /// Reads the `crs` of a geometry.
    static func isOriented(_ geometry: Document, mayBe: Bool) throws(QueryError) -> Bool {
        guard let system = geometry["crs"] else { return false }
        let name = system.asDocument.flatMap { $0["type"] == "name" ? $0["properties"]?.asDocument?["name"] : nil }
        switch name?.stringValue {
        case "urn:ogc:def:crs:OGC:1.3:CRS84", "EPSG:4326": return false
        case "urn:x-mongodb:crs:strictwinding:EPSG:4326":
            guard mayBe else {
                throw QueryError(.badValue, "Strict winding order is only supported by the polygon of a query")
            }
            return true
        default: throw QueryError(.badValue, "Unknown CRS: \(brief: system)")
        }
    }
}
