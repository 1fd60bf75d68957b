/// Bytes from the kernel, for salts, nonces and ids.
func randomBytes(_ count: Int) -> [UInt8] {
    var source = SystemRandomNumberGenerator()
    let words = (0..<(count + 7) / 8).map { _ in source.next() }
    return (0..<count).map { UInt8(truncatingIfNeeded: words[$0 / 8] >> ($0 % 8 * 8)) }
}
