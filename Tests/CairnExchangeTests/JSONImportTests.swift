import CairnBSON
import CairnExchange
import Testing

@Suite struct JSONImportTests {
    private func read(_ file: String, pieceBytes: Int = .max) throws -> [String] {
        try records(of: JSONReader(try text(file.utf8, pieceBytes: pieceBytes)))
    }

    @Test(
        arguments: [
            "{\"a\":\"}\\\"\"}\n{\"b\":[1,{}]}\n", "\u{FEFF} {\"a\":\"}\\\"\"}\r\n\r\n {\"b\":[1,{}]}",
            "[{\"a\":\"}\\\"\"},{\"b\":[1,{}]}]", "[\n {\n  \"a\": \"}\\\"\"\n },\n {\"b\": [1, {}]}\n]\n",
            "{\n\"a\":\"}\\\"\"\n}\n{\"b\":[1,\n{}]}", "{\"a\":\"}\\\"\"}{\"b\":[1,{}]}",
            "[{\"a\":\"}\\\"\"}]\n[]\n[{\"b\":[1,{}]}]",
        ], [1, 7, .max])
    func eachLayoutGivesTheSameDocuments(file: String, pieceBytes: Int) throws {
        #expect(try read(file, pieceBytes: pieceBytes) == [#"{"a":"}\""}"#, #"{"b":[1,{}]}"#])
    }

    @Test func anElementAtTheStartOfALineIsNoDocumentOfItsOwn() throws {
        #expect(try read("{\"a\":[1,\n{\"b\":2}\n]}") == [#"{"a":[1,{"b":2}]}"#])
    }

    @Test func bothVersionsOfExtendedJSONAreRead() throws {
        let first = #"{"d":{"$date":86400000},"r":{"$regex":"^a","$options":"mi"},"b":{"$binary":"AQ==","$type":"80"}}"#
        let second =
            #"{"d":{"$date":"1970-01-02T00:00:00Z"},"r":{"$regularExpression":{"pattern":"^a","options":"im"}},"#
            + #""b":{"$binary":{"base64":"AQ==","subType":"80"}}}"#
        #expect(try read(first + "\n" + second) == [second, second])
    }

    @Test func aBrokenLineIsRejectedAndTheNextOnesAreRead() throws {
        #expect(
            try read("{\"a\":1\n{\"a\":2}\n7\n{\"a\":\"x\n{\"a\":3}\n") == [
                "1: it is no JSON: the text ends too early", #"{"a":2}"#, "3: it is no document in braces",
                "4: it is no JSON: a string does not end at '\"x'", #"{"a":3}"#,
            ])
        #expect(try read("[1,\n{\"a\":2}]") == ["1: it is no document in braces", #"{"a":2}"#])
    }

    @Test(arguments: [
        ("[{\"a\":1},\n{\"a\":2}", "line 2: the array does not end"),
        ("[{\"a\":1}\n{\"a\":2}]", "line 2: expected a comma"),
        ("[\n{\"a\":\n1,\n{\"a\":2}\n", "line 2: the brackets of this record do not close"),
        ("[{\"a\":\"x},\n{}]", "line 1: a string of this record has no closing quote"),
    ])
    func aFileThatLosesItsStructureEndsWithTheLine(file: String, message: String) {
        #expect(failure { try read(file) }?.hasPrefix(message) == true)
    }
}
