/// Unsigned LEB128 numbers: seven bits a byte, the lowest first, a set high bit says that more follow.
enum Varint {
    @inlinable
    static func append(_ value: UInt64, to bytes: inout [UInt8]) {
        var rest = value
        while rest >= 0x80 {
            bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        bytes.append(UInt8(truncatingIfNeeded: rest))
    }
}

extension [UInt8] {
    mutating func append(lengthAndBytes bytes: [UInt8]) {
        Varint.append(UInt64(bytes.count), to: &self)
        append(contentsOf: bytes)
    }
}
