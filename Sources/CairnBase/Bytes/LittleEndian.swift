/// Fixed-width little-endian integers in byte arrays: how messages and files have their numbers.
extension [UInt8] {
    @inlinable @inline(__always)
    package mutating func append<Number: FixedWidthInteger>(littleEndian value: Number) {
        // Byte by byte: for so few, `append(contentsOf:)` costs more.
        var rest = value
        for _ in 0..<(Number.bitWidth / 8) {
            append(UInt8(truncatingIfNeeded: rest))
            rest >>= 8
        }
    }

    /// Writes `value` over the bytes at `index`.
    @inlinable @inline(__always)
    package mutating func store<Number: FixedWidthInteger & BitwiseCopyable>(_ value: Number, at index: Int) {
        precondition(index >= 0 && index <= count - MemoryLayout<Number>.size, "index \(index) of \(count)")
        // Safety: the bytes are there (checked above), and need no alignment.
        unsafe withUnsafeMutableBytes {
            unsafe $0.storeBytes(of: value.littleEndian, toByteOffset: index, as: Number.self)
        }
    }
}

extension ArraySlice<UInt8> {
    /// The number in the four bytes at `index`, an index of the slice.
    @inlinable
    package func loadUInt32(at index: Int) -> UInt32 {
        precondition(index >= startIndex && index <= endIndex - 4, "index \(index) of \(indices)")
        // Safety: the four bytes are there (checked above), and every bit pattern is a number.
        return UInt32(littleEndian: unsafe load(at: index - startIndex))
    }

    /// The number in the eight bytes at `index`, an index of the slice.
    @inlinable
    package func loadUInt64(at index: Int) -> UInt64 {
        precondition(index >= startIndex && index <= endIndex - 8, "index \(index) of \(indices)")
        // Safety: the eight bytes are there (checked above), and every bit pattern is a number.
        return UInt64(littleEndian: unsafe load(at: index - startIndex))
    }
}
