import CairnBSON
import CairnExchange
import CairnTestSupport
import Testing

/// Tables as people save them give the documents of the clean file, or a message with the cause and the line.
@Suite struct CSVImportTests {
    private static let stones = [
        #"{"kind":"granite","zip":"00501","weight":1234.5,"found":{"$date":"2024-01-31T00:00:00Z"},"cut":true}"#,
        #"{"kind":"slate","zip":"10115","weight":-2.0,"found":{"$date":"2023-12-05T00:00:00Z"}}"#,
    ]

    @Test(arguments: [
        "kind,zip,weight,found,cut\ngranite,00501,1234.5,2024-01-31,true\nslate,10115,-2,2023-12-05,\n",
        "\u{FEFF}kind,zip,weight,found,cut\r\ngranite,00501,1234.5,2024-01-31,TRUE\r\nslate,10115,-2,2023-12-05,NA",
        "kind;zip;weight;found;cut\rgranite;00501;1.234,5;31.01.2024;true\rslate;10115;\u{2212}2;5.12.2023;\r",
        "kind\tzip\tweight\tfound\tcut\ngranite\t00501\t1\u{A0}234,5\t31/01/2024\ttrue\nslate\t10115\t-2\t05/12/2023\t\n",
        "kind|zip|weight|found|cut\ngranite|00501|1.2345e3|1/31/2024 12:00 AM|true\nslate|10115|-2|12/5/2023 0:00|\n",
        "kind, zip, weight, found, cut\ngranite, 00501, \"1,234.5\", \"Jan 31, 2024\", true\nslate, 10115, -2, 5 December 2023,\n",
        "Stones of the hill\n\nkind,zip,weight,found,cut\n\ngranite,00501,1234.5,2024/1/31,true\n,,,,\nslate,10115,-2,05-Dec-2023,\n\n",
        "Stones,,,,\nmade on,Monday,,,\nkind,zip,weight,found,cut\ngranite,00501,1234.5,2024-01-31,true,,\nslate,10115,-2,2023-12-05,\n",
        "sep=;\nkind;zip;weight;found;cut\ngranite;00501;1234.5;2024-01-31T01:00+01:00;true\nkind;zip;weight;found;cut\nslate;10115;-2;2023-12-05 00:00:00.000Z;\n",
    ])
    func aVariantGivesTheDocumentsOfTheCleanFile(file: String) throws { #expect(try table(file) == Self.stones) }

    @Test(arguments: [
        ("1\n-2147483648", CellType.int), ("1\n2147483648", .long), ("1\n0.5", .double), ("1\n-Infinity", .double),
        ("1\nNA\nnull", .int),
        ("0.1234567890123456789", .decimal), ("0.5\n9007199254740993", .decimal), ("1e400", .decimal),
        ("1\n007", .string), ("+4930123", .string), ("12345678901234567890", .string), ("NA", .string),
        ("1\nten", .string), ("1.2.3", .string), ("2024-02-30", .string), ("12:30", .string), ("true\nFalse", .bool),
        ("[1]\n{}", .json), ("[draft]", .string), ("0123456789abcdef0123abcd", .string),
    ])
    func aColumnGetsTheTypeThatLosesNothing(cells: String, type: CellType) throws {
        #expect(try schema("n\n\(cells)\n").columns.map(\.type) == [type])
    }

    @Test func aRowOfUnitsIsNamedAsWhatMakesItsColumnText() throws {
        #expect(try schema("kind,weight\nrock,kg\nslate,12\n").columns.map(\.note) == ["", "because line 2 has 'kg'"])
    }

    @Test func theLastRowOfALongFileStillDecides() throws {
        let file = "zip,n\n" + String(repeating: "10115,1\n", count: 140_000) + "00501,2\n"
        let column = try schema(file).columns[0]
        #expect(column.type == .string && column.note == "because line 140002 has '00501'")
    }

    @Test(arguments: [
        ("a,b\nx,01/02/2024\n", "line 2: '01/02/2024' in the column 'b' may be more than one date"),
        ("a,b\nx,31/01/24\n", "line 2: '31/01/24' in the column 'b' may be more than one date"),
        ("a;b\nx;1\ny;1.234\n", "line 3: '1.234' in the column 'b' may have a fraction or thousands"),
        ("a,b\nx,\"1,234\"\n", "line 2: '1,234' in the column 'b' may have a fraction or thousands"),
        ("a,b;c\nd,e;f\n", "line 1: the cells may be separated by ',' or ';'"),
        ("name\nSmith, Ada\nDoe, Bob\n", "line 1: this may be a title or the header"),
        ("granite,12\nslate,14\n", "line 1: '12' looks like a value and not like a name"),
        ("a,b,a\n1,2,3\n", "line 1: the name 'a' stands twice"),
        ("a,b\n1,2\n3,\"four\n5,6\n", "line 3: a quote of this row does not close"),
        ("", "there is no header"),
    ])
    func whatIsAmbiguousIsRefusedWithItsLine(file: String, message: String) {
        #expect(failure { try schema(file) }?.hasPrefix(message) == true, "\(failure { try schema(file) } ?? "")")
    }

    @Test func optionsSettleWhatIsAmbiguous() throws {
        #expect(
            try table("a\n01/02/24\n") { $0.dateOrder = .monthFirst } == [#"{"a":{"$date":"2024-01-02T00:00:00Z"}}"#])
        #expect(try table("a;b\nx;1.234\n") { $0.decimalMark = .comma } == [#"{"a":"x","b":1234}"#])
        #expect(try table("a;b\nx;1.234\n") { $0.types = ["b": .string] } == [#"{"a":"x","b":"1.234"}"#])
        #expect(try table("granite,12\n") { $0.fields = ["kind", "n"] } == [#"{"kind":"granite","n":12}"#])
        #expect(try table("land,2024\nNA,7\n") { $0.headerLine = 1 } == [#"{"land":"NA","2024":7}"#])
        #expect(try table("land,n\nNA,7\n") { $0.nulls = ["NA"] } == [#"{"n":7}"#])
    }

    @Test func oneColumnTellsHowTheOthersAreMeant() throws {
        #expect(try table("a;b\n1.234;0,5\n") == [#"{"a":1234,"b":0.5}"#])
        let dates = #"{"a":{"$date":"2024-01-02T00:00:00Z"},"b":{"$date":"2024-01-13T00:00:00Z"}}"#
        #expect(try table("a,b\n1/2/2024,1/13/2024\n") == [dates])
    }

    @Test func aRowThatDoesNotFitIsRejectedAndTheNextOnesAreRead() throws {
        let file = "a,b\n\"two\nlines\",007\nx,seven\nx\nx,1,2\n\"x\"y,1\n\"say \"\"no\"\"\",5.0\nx,1\n"
        #expect(
            try table(file) { $0.types = ["b": .int] } == [
                #"{"a":"two\nlines","b":7}"#, "4: 'seven' in the column 'b' is no int",
                "5: the row has 1 cells, and the header 2", "6: the row has 3 cells, and the header 2",
                "7: text follows a closing quote; a quote within quotes is written twice", #"{"a":"say \"no\"","b":5}"#,
                #"{"a":"x","b":1}"#,
            ])
    }

    @Test func namesWithDotsNest() throws {
        #expect(
            try table("at.x,No.,at.y,at,\n1,2,3,,\n,2,,4,\n1,2,,4,\n") == [
                #"{"at":{"x":1,"y":3},"No.":2}"#, #"{"at":4,"No.":2}"#,
                "4: the column 'at' has a value, and fields below it too",
            ])
    }

    @Test func doublesAreRoundedAsTheStandardLibraryDoes() throws {
        var random = SeededGenerator(seed: 1)
        let texts = (0..<2_000).map { _ in
            "\(Int.random(in: 1...999_999_999, using: &random)).\(Int.random(in: 0...99_999_999, using: &random))e\(Int.random(in: -30...30, using: &random))"
        }
        #expect(try table("x\n" + texts.joined(separator: "\n")) == texts.map { #"{"x":\#(Double($0)!)}"# })
    }
}
