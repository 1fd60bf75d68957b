import Testing

@testable import CairnStorage

/// Who reads a long value that is not in a table yet shares one copy with the others.
@Suite struct LentValuesTests {
    private static func value(_ number: Int) -> [UInt8] { Array(repeating: UInt8(number), count: 3 << 20) }

    private static func address(of bytes: ArraySlice<UInt8>?) -> UInt? {
        unsafe bytes?.withUnsafeBufferPointer { UInt(bitPattern: $0.baseAddress) }
    }

    private static func memtable(values count: Int) -> TreeMemtable {
        let memtable = TreeMemtable()
        for number in 0..<count {
            [UInt8(number)][...].withBorrowedBytes { key in
                value(number)[...].withBorrowedBytes { memtable.insert(.put, key, $0, version: 1) }
            }
        }
        return memtable
    }

    private static func read(_ number: Int, in memtable: TreeMemtable) -> ArraySlice<UInt8>? {
        [UInt8(number)][...].withBorrowedBytes { memtable.find($0, at: 1).entry?.value }
    }

    @Test func F07_manyReadersOfOneValueHoldOneCopy() throws {
        let memtable = Self.memtable(values: 2)
        let first = Self.read(1, in: memtable)
        let second = Self.read(1, in: memtable)
        #expect(first.map { Array($0) } == Self.value(1))
        #expect(Self.address(of: first) == Self.address(of: second))
        let walk = memtable.makeIterator()
        try walk.seekToLast()
        #expect(Self.address(of: walk.value()) == Self.address(of: first))
    }

    @Test func moreThanIsKeptIsReadAllTheSame() {
        let memtable = Self.memtable(values: 14)
        for number in [Int](0..<14) + [0, 13, 5] {
            let found = Self.read(number, in: memtable)
            #expect(found?.count == 3 << 20 && found?.first == UInt8(number) && found?.last == UInt8(number))
        }
    }
}
