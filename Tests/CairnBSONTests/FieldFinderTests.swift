import CairnBSON
import Testing

struct FieldFinderTests {
    /// The random documents repeat names, and have names of one length.
    @Test func itFindsWhatLookupsByNameFind() throws {
        let names: [BSONString] = ["b", "", "ab", "é", "a", "a longer name than eight bytes", "absent"]
        var finder = FieldFinder()
        #expect(names.map { finder.add($0) } == Array(names.indices))
        var values = RandomValues(seed: 24)
        for _ in 0..<5_000 {
            let document = values.document()
            let places = finder.places(in: document)
            try #require(
                names.indices.map { places.value($0, in: document) } == names.map { document[$0] }, "\(document)")
        }
    }

    @Test func theWalkEndsWithTheLastName() {
        var finder = FieldFinder()
        #expect(finder.places(in: everyType).passed == 0)
        #expect(finder.add("array") == 0 && finder.add("string") == 1 && finder.add("array") == 0)
        #expect(finder.places(in: everyType).passed == 4)
    }

    @Test func itTakesFewNamesAndShortOnes() {
        var finder = FieldFinder()
        let longest = String(repeating: "n", count: 63)
        #expect(finder.add(BSONString(longest + "n")) == nil && finder.add(BSONString(longest)) == 0)
        for number in 1..<FieldFinder.namesMax { #expect(finder.add(BSONString("\(number)")) == number) }
        #expect(finder.add("more") == nil && finder.add("7") == 7)
        let document: Document = [longest + "n": 1, longest: 2, "15": 3]
        let places = finder.places(in: document)
        #expect(places.value(0, in: document) == 2 && places.value(15, in: document) == 3)
    }

    @Test func aFrameThatIsCutShortHasTheFieldsBeforeTheCut() {
        var finder = FieldFinder()
        let names = everyType.names.suffix(FieldFinder.namesMax)
        for name in names { _ = finder.add(name) }
        for length in 0...everyType.byteCount {
            let cut = Document(trusted: everyType.bytes.prefix(length))
            for places in [finder.places(in: cut), finder.places(in: everyType)] {
                #expect((0..<names.count).map { places.value($0, in: cut) } == names.map { cut[$0] })
            }
        }
    }
}
