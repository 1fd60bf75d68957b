import CairnBSON
import Testing

@testable import CairnQuery

@Suite struct RankedDocumentTests {
    @Test(arguments: [0, 1, 300])
    func aRankComesBackWhateverTheDocumentHas(length: Int) throws {
        let rank = (0..<length).map { UInt8(truncatingIfNeeded: $0) }
        for document in [[:], ["": .binary(Binary([1, 2, 3]))], ["_id": 1, "a": ["b": "c"]]] as [Document] {
            let encoded = try Document(validating: RankedDocument(document, rank: rank).encoded.bytes)
            let decoded = RankedDocument(encoded: encoded)
            #expect(decoded.document.bytes.elementsEqual(document.bytes))
            #expect(decoded.rank == rank)
        }
    }

    @Test(arguments: [nil, 3])
    func aSortLeavesEqualDocumentsInTheOrderOfTheirRanks(limit: Int?) throws {
        let order = try SortSpecification(parsing: ["a": 1]).breakingTies(as: [], byRank: true)
        var sorter = DocumentSorter(order, limit: limit, bytesMax: 1 << 20)
        for number in 0..<200 {
            try sorter.add(["_id": Value(number), "a": Value(number % 2)], rank: [UInt8(200 - number)])
        }
        try sorter.finish()
        for number in [198, 196, 194] {
            #expect(try sorter.next()?["_id"] == Value(number))
            #expect(sorter.rank == [UInt8(200 - number)])
        }
    }
}
