import CairnBSON
import CairnExchange
import Testing

@Suite struct StreamTests {
    private func all(_ source: some ByteSource) throws -> [UInt8] {
        var bytes: [UInt8] = []
        while let piece = try source.read() { bytes += piece }
        return bytes
    }

    @Test(arguments: Compression.allCases, [1, 1_000, .max])
    func compressedPiecesAreReadAsOneStream(compression: Compression, pieceBytes: Int) throws {
        let pieces = [Array("granite\n".utf8), [], [UInt8](repeating: 7, count: 1 << 20)]
        let stored = MemorySource(pieces.flatMap { compression.compress($0) }[...], pieceBytes: pieceBytes)
        #expect(try all(try DecompressingSource(stored)) == Array(pieces.joined()))
    }

    @Test(arguments: Compression.allCases)
    func aFileThatIsCutOrChangedIsNotTakenForWhole(compression: Compression) {
        let stored = compression.compress(Array("granite, slate and flint".utf8))
        for count in 4..<stored.count {
            #expect(
                failure { try all(try DecompressingSource(MemorySource(stored[..<count]))) }?.contains("cut off")
                    == true)
        }
        var changed = stored
        changed[stored.count / 2] ^= 1
        #expect(failure { try all(try DecompressingSource(MemorySource(changed[...]))) } != nil)
    }

    @Test(arguments: [1, .max])
    func textIsDecodedAsItIsNamed(pieceBytes: Int) throws {
        let utf16 = "\u{FEFF}Gneis 🪨".utf16.flatMap { [UInt8($0 & 0xFF), UInt8($0 >> 8)] }
        #expect(try all(try text(utf16, encoding: "utf-16", pieceBytes: pieceBytes)) == Array("Gneis 🪨".utf8))
        #expect(try all(try text([0x80, 0xE4], encoding: "windows-1252", pieceBytes: pieceBytes)) == Array("€ä".utf8))
    }

    @Test(
        arguments: [
            [0xE4, 0x0A], [0xC3], [0xED, 0xA0, 0x80], [0xF4, 0x90, 0x80, 0x80], [0xF8, 0x88, 0x80, 0x80, 0x80],
        ] as [[UInt8]])
    func bytesOfAnotherEncodingAreRefusedWithTheirLine(bytes: [UInt8]) {
        #expect(
            failure { try all(try text(Array("a\nb\n".utf8) + bytes)) }?.hasPrefix("line 3: the text is not utf-8")
                == true)
    }

    @Test func aDamagedDocumentOfBSONEndsTheReading() throws {
        let bytes = Array((["a": 1] as Document).bytes) + Array((["b": "slate"] as Document).bytes)
        #expect(
            try records(of: BSONReader(MemorySource(bytes[...], pieceBytes: 3))) == [#"{"a":1}"#, #"{"b":"slate"}"#])
        #expect(
            failure { try records(of: BSONReader(MemorySource(bytes.dropLast()))) }?.hasPrefix("document 2 is") == true)
    }

    @Test func aNameSaysFormatAndCompression() {
        #expect(
            ["a.CSV", "a.b.ndjson.gz", "a.bson.zst", "csv", "a.gz"].map(FileFormat.init(path:)) == [
                .csv, .jsonl, .bson, nil, nil,
            ])
    }
}
