import CairnBase
import Testing

struct ByteReaderTests {
    /// A reader of a slice that has other bytes before and behind it.
    private func reader(_ bytes: [UInt8]) -> BasicByteReader<ArraySlice<UInt8>, ByteFault> {
        BasicByteReader(([0xEE] + bytes + [0xEE]).dropFirst().dropLast())
    }

    @Test func fieldsAreLittleEndianAndComeBack() throws {
        var writer = ByteWriter()
        writer.append(Int8(-2))
        writer.append(UInt16(0x0102))
        writer.append(Int64(-3))
        writer.append("ab")
        #expect(writer.bytes == [0xFE, 2, 1, 0xFD, 255, 255, 255, 255, 255, 255, 255, 2, 0, 0, 0, 0x61, 0x62])
        var reader = reader(writer.bytes)
        #expect(try reader.integer(Int8.self) == -2)
        #expect(try reader.integer(UInt16.self) == 0x0102)
        #expect(try reader.integer(Int64.self) == -3)
        #expect(try reader.count(ofAtLeast: 1) == 2)
        #expect(reader.rest == [0x61, 0x62])
        #expect(try reader.slice(count: 2) == [0x61, 0x62])
        try reader.expectEnd()
    }

    @Test func nothingIsReadBeyondTheEnd() {
        var reader = reader([2, 0, 0, 0, 7, 7, 7])
        #expect(throws: ByteFault.truncated(need: 8, remaining: 7)) { try reader.integer(UInt64.self) }
        for count in [-1, 8, .max, .min] {
            #expect(throws: ByteFault.truncated(need: count, remaining: 7)) { try reader.slice(count: count) }
        }
        #expect(throws: ByteFault.tooManyItems(2, remaining: 3)) { try reader.count(ofAtLeast: 2) }
        #expect(throws: ByteFault.trailingBytes(3)) { try reader.expectEnd() }
    }

    @Test func aVarintHasAtMost64Bits() throws {
        let nine = [UInt8](repeating: 0xFF, count: 9)
        var reader = reader([0x7F, 0xAC, 0x02] + nine + [1] + nine + [2, 0x80])
        #expect(try [reader.varint(), reader.varint(), reader.varint()] == [127, 300, .max])
        #expect(throws: ByteFault.overlongVarint) { try reader.varint() }
        #expect(throws: ByteFault.truncated(need: 1, remaining: 0)) { try reader.varint() }
    }
}
