import CairnBSON
import CairnTestSupport
import Testing

@testable import CairnQuery

@Suite("Words and places")
struct SearchTests {
    private func terms(_ text: String, _ language: BSONString) throws -> [String] {
        var terms: [String] = []
        try TextAnalyzer(version: 3).forEachTerm(in: BSONString(text), #require(TextLanguage.named(language))) {
            terms.append(String(decoding: $0, as: UTF8.self))
        }
        return terms
    }

    /// Stored indexes have these. Where another libstemmer or S2 makes others, the kind needs new `rules`.
    @Test func termsAndCellsAreThoseOfStoredIndexes() throws {
        #expect(
            try terms("The cairn's skies—added, Universities; Café", "en") == ["cairn", "sky", "ad", "univers", "cafe"])
        #expect(try terms("de lichamelijke opgravingen", "dutch") == ["licham", "opgrav"])
        #expect(try terms("ёлками", "russian") == ["елк"])
        #expect(try terms("ISPARTA", "turkish") == ["ıspar"])
        let zurich = Geometry.point(Position(x: 8.54, y: 47.37))
        #expect(try Grid.sphere.cells(of: zurich).map { $0.ancestor(at: 10).id } == [0x4790_0B00_0000_0000])
        #expect(try Grid.plane(-180...180).cells(of: zurich).map { $0.ancestor(at: 2).id } == [0x1900_0000_0000_0000])
    }

    @Test(arguments: [Grid.sphere, .plane(-180...180)])
    func noPointOfACellIsNearerThanTheCell(grid: Grid) throws {
        var random = CairnQuery.SplitMix64(seed: 7)
        func position() -> Position {
            Position(x: Double(random.next() % 3_601) / 10 - 180, y: Double(random.next() % 1_801) / 10 - 90)
        }
        for round in 0..<2_000 {
            let (center, point) = (position(), position())
            let near = try NearQuery(
                path: nil, point: [.double(center.x), .double(center.y)],
                isSpherical: grid == .sphere || round % 2 == 0,
                least: nil, most: nil)
            let leaf = try grid.cells(of: .point(point))[0]
            let cell = leaf.ancestor(at: round % 30)
            #expect(try #require(near.leastDistance(to: cell, of: grid)) <= #require(near.distance(to: point)))
            #expect(cell.children.contains(leaf.ancestor(at: cell.level + 1)))
        }
    }

    /// Each value of a good geometry is replaced by odd ones.
    @Test func damagedGeometriesAreRefusedOrWork() throws {
        let ring: Value = [[0, 0], [8, 0], [8, 8], [0, 8], [0, 0]]
        let parts: Value = [
            ["type": "Polygon", "coordinates": [ring, [[1, 1], [2, 1], [2, 2], [1, 1]]]],
            ["type": "MultiLineString", "coordinates": [ring]], ["type": "Point", "coordinates": [1, 2]],
        ]
        let odd: [Value] = [.null, [], [:], "x", 0, 8, 180, -180, 90, .double(.nan), .double(1e-300), [180, 0], ring]
        func damaged(_ value: Value) -> [Value] {
            guard let fields = value.container else { return odd }
            return odd
                + fields.flatMap { field in
                    damaged(field.value).map { new in
                        let changed = fields.replacing(field.name.string, with: new)
                        return value.type == .array ? .array(BSONArray(changed.map(\.value))) : .document(changed)
                    }
                }
        }
        let good: Value = ["type": "GeometryCollection", "geometries": parts]
        let index = try IndexKeyExtractor(pattern: ["a": "2dsphere"])
        var takenCount = 0
        for value in damaged(good) {
            do throws(QueryError) {
                guard try !index.keys(of: ["a": value]).isEmpty else { continue }
                takenCount += 1
                let filter = try Filter(parsing: ["a": ["$geoIntersects": ["$geometry": value]]])
                let (matchesItself, _) = try (filter.matches(["a": value]), filter.matches(["a": good]))
                #expect(matchesItself, "\(value)")
            } catch {
                #expect(error.code == ErrorCode(16755), "\(value)")
            }
        }
        #expect(takenCount > 50)
    }
}
