import CS2
import CairnBSON

/// A square of a quadtree, numbered as S2 does it: two bits for each level, then a one, then zeros. So the cells below
/// it have the ids around its own.
package struct Cell: Hashable, Sendable {
    let id: UInt64

    static let leafLevel = 30

    private var lowestBit: UInt64 { id & (0 &- id) }
    package var isLeaf: Bool { lowestBit == 1 }
    var level: Int { Self.leafLevel - id.trailingZeroBitCount / 2 }

    /// As an index has it. The cells of one face all have the same sign, and so keep their order.
    package var key: Value { .int64(Int64(bitPattern: id)) }

    /// The keys of itself and of all cells below it.
    package var keys: ValueInterval {
        ValueInterval(Cell(id: id - (lowestBit - 1)).key, Cell(id: id + (lowestBit - 1)).key)
    }

    /// - Precondition: it is no leaf.
    package var children: [Cell] { [1, 3, 5, 7].map { Cell(id: id - lowestBit + $0 * (lowestBit >> 2)) } }

    func ancestor(at level: Int) -> Cell {
        let bit = UInt64(1) << (2 * (Self.leafLevel - level))
        return Cell(id: id & (0 &- bit) | bit)
    }
}

/// How an index divides space into cells.
package enum Grid: Equatable, Sendable {
    /// S2's six faces, each along a Hilbert curve.
    case sphere
    /// One square with sides of that range, in the order of geohashes.
    case plane(ClosedRange<Double>)

    /// A stored shape has no finer cells, about 40 m wide, and no more than so many.
    private static let (storedLevelMax, storedCellsMax) = (18, 8)
    /// More cells fit the region of a query more closely, and each takes a seek.
    private static let askedCellsMax = 16

    package var roots: [Cell] { (0..<(self == .sphere ? 6 : 1)).map { Cell(id: ($0 << 1 | 1) << 60) } }

    /// The cells under which a geometry is stored. On the plane it has to be a point.
    func cells(of geometry: Geometry) throws(QueryError) -> [Cell] {
        switch (geometry, self) {
        case (.point(let point), .sphere): [Cell(id: cairn_leaf_cell(point.spherical))]
        case (.point(let point), .plane(let side)): [Self.leaf(Self.step(point.x, side), Self.step(point.y, side))]
        case (.shape(let shape), _): try shape.covering(levelMax: Self.storedLevelMax, countMax: Self.storedCellsMax)
        }
    }

    /// The keys under which all is stored that may satisfy the predicate; nil where the grid does not tell.
    ///
    /// - Parameter hasShapes: whether more than points are stored.
    func keys(for predicate: GeoPredicate, hasShapes: Bool) throws(QueryError) -> [ValueInterval]? {
        if case .plane(let side) = self { return predicate.bounds.flatMap { Self.covering($0, side).map(\.keys) } }
        guard let cells = try predicate.shape?.covering(levelMax: Cell.leafLevel, countMax: Self.askedCellsMax) else {
            return nil
        }
        guard hasShapes else { return cells.map(\.keys) }
        let above = cells.flatMap { cell in (0..<min(cell.level, Self.storedLevelMax + 1)).map(cell.ancestor) }
        return cells.map(\.keys) + Set(above).map { ValueInterval(point: $0.key) }
    }

    /// Bounds of how far the points of a cell are from a position.
    ///
    /// - Parameter isSpherical: whether that is in radians on the globe, and not on the plane.
    func distances(from point: Position, to cell: Cell, isSpherical: Bool) -> ClosedRange<Double> {
        var (least, most) = (0.0, Double.infinity)
        switch self {
        case .sphere:
            least = cairn_cell_distance(cell.id, point.spherical)
            most = cairn_cell_farthest_distance(cell.id, point.spherical)
        case .plane(let side) where isSpherical:
            let (box, globe) = (
                Self.box(of: cell, side), Box(around: [Position(x: -180, y: -90), .init(x: 180, y: 90)])
            )
            let part = cairn_box(low: globe.nearest(to: box.low).spherical, high: globe.nearest(to: box.high).spherical)
            least = cairn_box_distance(part, point.spherical)
        case .plane(let side):
            let box = Self.box(of: cell, side)
            least = point.flatDistance(to: box.nearest(to: point))
        }
        // Chords, by which S2 measures cells, lose half of their digits towards the opposite point.
        return max(0, least * (1 - 1e-7) - 1e-12)...max(least, most) * (1 + 1e-7) + 1e-12
    }

    // MARK: - Geohashes

    private static let steps = 1 << Cell.leafLevel

    /// The column or row of leaves in which a coordinate lies, or to which it is nearest.
    private static func step(_ coordinate: Double, _ side: ClosedRange<Double>) -> Int {
        let share = (coordinate - side.lowerBound) / (side.upperBound - side.lowerBound)
        return Int(min(max(share * Double(steps), 0), Double(steps - 1)))
    }

    private static func leaf(_ column: Int, _ row: Int) -> Cell {
        let hash = (0..<Cell.leafLevel).reduce(0) {
            $0 | (column >> $1 & 1) << (2 * $1 + 1) | (row >> $1 & 1) << (2 * $1)
        }
        return Cell(id: UInt64(hash) << 1 | 1)
    }

    /// With a leaf to spare on each side, for what rounding does.
    private static func box(of cell: Cell, _ side: ClosedRange<Double>) -> Box {
        let (shift, width) = (Cell.leafLevel - cell.level, (side.upperBound - side.lowerBound) / Double(steps))
        func first(_ bit: Int) -> Int {
            (shift..<Cell.leafLevel).reduce(0) { $0 | Int(cell.id >> (2 * $1 + bit) & 1) << $1 }
        }
        func coordinate(_ step: Int) -> Double { side.lowerBound + Double(step) * width }
        let (column, row) = (first(2), first(1))
        return Box(around: [-1, 1 << shift + 1].map { Position(x: coordinate(column + $0), y: coordinate(row + $0)) })
    }

    /// Cells of one level, six by six at most.
    private static func covering(_ box: Box, _ side: ClosedRange<Double>) -> [Cell] {
        func spanned(_ low: Double, _ high: Double) -> (first: Int, last: Int) {
            (max(0, step(low, side) - 1), min(steps - 1, step(high, side) + 1))
        }
        let (columns, rows) = (spanned(box.low.x, box.high.x), spanned(box.low.y, box.high.y))
        var shift = 0
        while [columns, rows].contains(where: { $0.last >> shift - $0.first >> shift >= 6 }) { shift += 1 }
        return (columns.first >> shift...columns.last >> shift).flatMap { column in
            (rows.first >> shift...rows.last >> shift).map {
                leaf(column << shift, $0 << shift).ancestor(at: Cell.leafLevel - shift)
            }
        }
    }
}
