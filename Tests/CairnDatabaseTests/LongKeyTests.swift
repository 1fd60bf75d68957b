import CairnBSON
import CairnProtocol
import Testing

@testable import CairnDatabase

@Suite struct LongKeyTests {
    /// Around the length at which values are shortened, and beyond it with differences that only the digest sees.
    private static let values: [Value] = {
        let texts = [-4, -3, -2, 9].flatMap { more in
            ["", "a", "z"].map { String(repeating: "x", count: StoredValue.bytesMax + more) + $0 }
        }
        let binary = Value.binary(Binary([UInt8](repeating: 255, count: StoredValue.bytesMax + 1)))
        return texts.map { Value($0) } + ["a", "y", binary, ["in": binary]]
    }()

    @Test(arguments: [["a": 1], ["a": -1, "n": 1], ["a": "hashed"], ["$**": 1]] as [Document])
    func anIndexOfLongValuesFindsWhatAScanFinds(key: Document) throws {
        let group = try TestGroup()
        try group.start([.on(1, key)])
        for (n, value) in Self.values.enumerated() {
            #expect(try group.insert(["_id": value, "a": value, "n": Value(n)])["n"] == 1)
        }
        #expect(try group.insert(["_id": Self.values[10]])["n"] == 0)
        func found(_ filter: Document, _ more: Document) throws -> [Value?] {
            try group.find(filter, more.appending("projection", ["_id": 0, "n": 1])).map { $0["n"] }
        }
        for field in key == ["a": 1] ? ["a", "_id"] : ["a"] {
            for (n, value) in Self.values.enumerated() where n % 3 != 2 {
                for comparison in ["$eq", "$ne", "$gt", "$lte"] {
                    let filter = Document([(field, .document(Document([(comparison, value)])))])
                    let (planned, scanned) = (
                        try found(filter, ["sort": ["a": 1]]),
                        try found(filter, ["sort": ["a": 1], "hint": ["$natural": 1]])
                    )
                    #expect(planned == scanned, "\(field) \(comparison) value \(n)")
                }
            }
        }
        #expect(try group.delete(["a": Self.values[10]])["n"] == 1)
        try group.validate()
    }
}
