import CS2
import CairnBSON

/// A pair of coordinates. On the globe they are longitude and latitude, in degrees.
package struct Position: Equatable, Sendable {
    let x: Double
    let y: Double

    init(x: Double, y: Double) { (self.x, self.y) = (x, y) }

    /// Reads the first two values of an array or a document.
    ///
    /// - Parameters:
    ///   - allowsMore: whether others may follow, such as an altitude.
    ///   - isChecked: whether they have to be finite.
    /// - Throws: code 2.
    init(_ value: Value, allowsMore: Bool = false, isChecked: Bool = true) throws(QueryError) {
        guard var values = value.container?.makeIterator() else {
            throw QueryError(.badValue, "Point must be an array or object, instead got \(brief: value)")
        }
        guard let x = values.next()?.value.numericDouble, let y = values.next()?.value.numericDouble else {
            throw QueryError(.badValue, "Point must only contain numeric elements, instead got \(brief: value)")
        }
        guard allowsMore || values.next() == nil else {
            throw QueryError(.badValue, "Point must only contain two numeric elements, instead got \(brief: value)")
        }
        guard !isChecked || x.isFinite && y.isFinite else {
            throw QueryError(.badValue, "Point coordinates must be finite numbers")
        }
        (self.x, self.y) = (x, y)
    }

    var isOnSphere: Bool { abs(x) <= 180 && abs(y) <= 90 }

    func checkOnSphere() throws(QueryError) {
        guard !isOnSphere else { return }
        throw QueryError(.badValue, "longitude/latitude is out of bounds, lng: \(x) lat: \(y)")
    }

    var spherical: cairn_position { cairn_position(longitude: x, latitude: y) }

    func flatDistance(to other: Position) -> Double {
        let (across, along) = (abs(x - other.x), abs(y - other.y))
        return across == 0 || along == 0 ? across + along : (across * across + along * along).squareRoot()
    }

    /// As the value of an index entry.
    var storedBytes: [UInt8] { x.storedBytes + y.storedBytes }

    /// Reads the value of an index entry; nil where that has no position.
    package init?(stored bytes: ArraySlice<UInt8>) {
        guard let x = Double(stored: bytes.prefix(8)), let y = Double(stored: bytes.dropFirst(8)) else { return nil }
        (self.x, self.y) = (x, y)
    }
}

/// A rectangle of coordinates, with its edges.
struct Box: Equatable, Sendable {
    let low: Position
    let high: Position

    /// The least one that has all of these, of which there has to be one.
    init(around points: [Position]) {
        low = Position(x: points.map(\.x).min()!, y: points.map(\.y).min()!)
        high = Position(x: points.map(\.x).max()!, y: points.map(\.y).max()!)
    }

    /// The one of its points that is nearest to `point`, which is that itself if it lies within.
    func nearest(to point: Position) -> Position {
        Position(x: min(max(point.x, low.x), high.x), y: min(max(point.y, low.y), high.y))
    }
}

extension Value {
    /// The fields of a document or an array: geometries may be written as either.
    var container: Document? { asDocument ?? asArray?.document }
}
