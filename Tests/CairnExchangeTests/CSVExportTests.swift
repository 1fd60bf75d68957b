import CairnBSON
import CairnExchange
import CairnTestSupport
import Testing

@Suite struct CSVExportTests {
    private func exported(_ documents: [Document], as format: FileFormat = .csv) throws -> String {
        var columns = FlatColumns()
        for document in documents { try columns.add(pathsOf: document) }
        let encoder = DocumentEncoder(format: format, columns: columns)
        var bytes = encoder.header
        for document in documents { encoder.append(document, isFirst: false, to: &bytes) }
        return String(decoding: bytes, as: UTF8.self)
    }

    @Test func textThatASpreadsheetWouldRunStaysText() throws {
        let cells: [Value] = ["=1+1", "+1", "-1", "@a", " =a", "\t=a", "'=a", "a;=1", "it's", -1]
        #expect(
            try exported(cells.map { ["=a": $0] })
                == "'=a\n'=1+1\n'+1\n'-1\n'@a\n\"' =a\"\n\"'\t=a\"\n''=a\n\"a;=1\"\nit's\n-1\n")
    }

    @Test func noValueIsLeftOutWhereAFieldIsADocumentOnlyAtTimes() throws {
        let documents: [Document] = [["a": ["b": 1]], ["a": 2, "c": [1, "x"]], ["a": ["d": .date(milliseconds: -1)]]]
        #expect(try exported(documents) == "a.b,a,c,a.d\n1,,,\n,2,\"[1,\"\"x\"\"]\",\n,,,1969-12-31T23:59:59.999Z\n")
    }

    @Test(arguments: [FileFormat.csv, .tsv], 1...20 as ClosedRange<UInt64>)
    func anyTextComesBackAsItWas(format: FileFormat, seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let alphabet = ["a", "0", " ", "\"", ",", ";", "\t", "\n", "\r", "'", "=", "-", "ä", "|"]
        let documents: [Document] = (0..<50).map { number in
            let text = (0..<Int.random(in: 1...6, using: &random)).map { _ in alphabet.randomElement(using: &random)! }
            return [
                "n": Value(number), "text": Value(text.joined()),
                "at": ["x": .double(.random(in: -9...9, using: &random))],
            ]
        }
        let file = try exported(documents, as: format)
        let reader = try CSVReader(try text(file.utf8), schema: try schema(file))
        #expect(try records(of: reader) == documents.map(\.description))
    }
}
