/// Reads the fields of blocks, batches and manifests in place, without counting references.
typealias BorrowedReader = BasicByteReader<BorrowedBytes, ByteFault>

extension BorrowedBytes: ByteSource {
    @unsafe @inline(__always)
    func load<Number: FixedWidthInteger & BitwiseCopyable>(at offset: Int) -> Number {
        unsafe base.loadUnaligned(fromByteOffset: offset, as: Number.self)
    }

    @unsafe @inline(__always)
    func slice(at offset: Int, count: Int) -> BorrowedBytes { unsafe BorrowedBytes(base: base + offset, count: count) }
}

extension BorrowedReader {
    /// A varint that is the length of something that still has to follow.
    @inline(__always)
    mutating func length() throws(ByteFault) -> Int {
        let length = Int(clamping: try varint())
        guard length <= remaining else { throw .truncated(need: length, remaining: remaining) }
        return length
    }

    /// A length and as many bytes.
    mutating func lengthAndBytes() throws(ByteFault) -> [UInt8] { try slice(count: length()).copied() }
}
