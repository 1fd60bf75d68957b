/// A number that the cluster gives out itself, one after the other. Nobody outside can choose such numbers so that
/// they collide, so a dictionary needs no SipHash for them, which costs more than the rest of a lookup.
public enum SerialNumber {
    /// What `_rawHashValue(seed:)` answers, by which dictionaries and sets ask for a hash.
    ///
    /// - Parameter seed: differs from table to table, so that filling one in the order of another stays linear.
    @inlinable @inline(__always)
    public static func hash(_ number: UInt64, seed: Int) -> Int {
        let product = (number ^ UInt64(truncatingIfNeeded: seed)).multipliedFullWidth(by: 0x9E37_79B9_7F4A_7C15)
        let again = (product.high ^ product.low).multipliedFullWidth(by: 0xBF58_476D_1CE4_E5B9)
        return Int(truncatingIfNeeded: again.high ^ again.low)
    }
}
