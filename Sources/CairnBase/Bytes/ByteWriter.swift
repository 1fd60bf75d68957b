/// Appends the fields that a ``BasicByteReader`` reads; integers are little-endian, as in BSON.
@usableFromInline
package struct ByteWriter {
    @usableFromInline package var bytes: [UInt8] = []

    package init() {}

    package init(reserving count: Int) {
        bytes.reserveCapacity(count)
    }

    @inlinable @inline(__always)
    package mutating func append(_ value: some FixedWidthInteger) {
        bytes.append(littleEndian: value)
    }

    package mutating func append(_ slice: ArraySlice<UInt8>) {
        bytes.append(contentsOf: slice)
    }

    /// A string: its length in UTF-8 bytes (u32), then those.
    package mutating func append(_ string: String) {
        append(UInt32(string.utf8.count))
        bytes.append(contentsOf: string.utf8)
    }
}
