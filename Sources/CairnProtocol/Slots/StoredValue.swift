import CairnBSON

/// A value in a key of a tablet: its ``KeyEncoding``, or of a long one the beginning and a digest of the whole.
///
/// So a value may be as long as a document. Equality is exact, and so is the order, except among values that agree in
/// their first ``bytesMax`` bytes. No encoding begins with another one, so the beginning alone never reads as a value.
public enum StoredValue {
    @inlinable package static var bytesMax: Int { 256 << 10 }

    public static func encode(_ value: Value) -> [UInt8] {
        var key = KeyEncoding.encode(value)
        shorten(&key, from: 0)
        return key
    }

    /// Makes the stored form of the encoding with which `key` ends.
    @inlinable @inline(__always)
    package static func shorten(_ key: inout [UInt8], from start: Int) {
        if key.count - start > bytesMax { key = shortened(key, from: start) }
    }

    @usableFromInline
    static func shortened(_ key: [UInt8], from start: Int) -> [UInt8] {
        Array(key[..<(start + bytesMax)]) + Digest.of(key[start...])
    }

    /// Where `bytes` go on behind the values that they start with, one for each of `descending`; nil for damage.
    package static func end(ofValuesIn bytes: ArraySlice<UInt8>, descending: [Bool]) -> Int? {
        guard bytes.count > bytesMax else { return KeyEncoding.end(ofValuesIn: bytes, descending: descending) }
        var end = bytes.startIndex
        for isDescending in descending {
            end +=
                KeyEncoding.skip(bytes[end...].prefix(bytesMax), descending: isDescending) ?? bytesMax
                + Digest.byteCount
            guard end <= bytes.endIndex else { return nil }
        }
        return end
    }
}
