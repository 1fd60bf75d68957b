/// Reads little-endian fields from the front of bytes that may be damaged or forged.
///
/// Each length is compared with what is left before a byte is touched or memory taken. A module names its own kind of
/// reader by a `typealias`: over the bytes that it has, and with the error that it throws.
@usableFromInline
package struct BasicByteReader<Source: ByteSource, Failure: ByteReadingError> {
    @usableFromInline let bytes: Source
    /// How many bytes have been read.
    @usableFromInline package internal(set) var offset: Int

    @inlinable @inline(__always)
    package init(_ bytes: Source, from offset: Int = 0) {
        // An offset beyond the end needs no check here: every read fails then.
        precondition(offset >= 0, "a reader begins before its bytes")
        self.bytes = bytes
        self.offset = offset
    }

    @inlinable @inline(__always)
    package var remaining: Int { bytes.count &- offset }

    /// The bytes that have not been read.
    @inlinable
    package var rest: Source { unsafe bytes.slice(at: min(offset, bytes.count), count: max(remaining, 0)) }

    @inlinable @inline(__always)
    package mutating func integer<Number: FixedWidthInteger & BitwiseCopyable>(
        _: Number.Type = Number.self
    ) throws(Failure) -> Number {
        let start = try advance(by: MemoryLayout<Number>.size)
        return Number(littleEndian: unsafe bytes.load(at: start))
    }

    /// An unsigned LEB128 number: seven bits a byte, the lowest first; a set high bit says that more follow.
    @inlinable @inline(__always)
    package mutating func varint() throws(Failure) -> UInt64 {
        // Not by `integer`, whose check costs a search of a block some percent more.
        guard offset < bytes.count else { throw Failure(fault: .truncated(need: 1, remaining: 0)) }
        let first: UInt8 = unsafe bytes.load(at: offset)
        offset &+= 1
        return first < 0x80 ? UInt64(first) : try varint(continuing: first)
    }

    @inlinable
    mutating func varint(continuing first: UInt8) throws(Failure) -> UInt64 {
        var result = UInt64(first & 0x7F)
        var shift: UInt64 = 7
        while true {
            let next = try integer(UInt8.self)
            guard shift < 63 || next <= 1 else { throw Failure(fault: .overlongVarint) }
            result |= UInt64(next & 0x7F) &<< shift
            if next < 0x80 { return result }
            shift &+= 7
        }
    }

    /// The next `count` bytes, shared and not copied.
    @inlinable @inline(__always)
    package mutating func slice(count: Int) throws(Failure) -> Source {
        let start = try advance(by: count)
        return unsafe bytes.slice(at: start, count: count)
    }

    /// How many things follow (u32), each at least `bytes` long. So a count asks for no more memory than it brought.
    @inlinable
    package mutating func count(ofAtLeast bytes: Int) throws(Failure) -> Int {
        let count = Int(try integer(UInt32.self))
        guard count <= remaining / max(bytes, 1) else {
            throw Failure(fault: .tooManyItems(count, remaining: remaining))
        }
        return count
    }

    @inlinable
    package func expectEnd() throws(Failure) {
        guard remaining == 0 else { throw Failure(fault: .trailingBytes(remaining)) }
    }

    /// Passes `count` bytes and returns where they begin.
    ///
    /// Safety: the unsafe accesses of the callers rely on this check.
    @inlinable @inline(__always)
    mutating func advance(by count: Int) throws(Failure) -> Int {
        guard count >= 0, count <= remaining else {
            throw Failure(fault: .truncated(need: count, remaining: remaining))
        }
        defer { offset &+= count }
        return offset
    }
}

/// Contiguous bytes for a ``BasicByteReader``. Offsets count from the first byte, and the caller has checked them.
@usableFromInline
package protocol ByteSource {
    var count: Int { get }
    @unsafe func load<Number: FixedWidthInteger & BitwiseCopyable>(at offset: Int) -> Number
    @unsafe func slice(at offset: Int, count: Int) -> Self
}

extension ArraySlice<UInt8>: ByteSource {
    @unsafe @inlinable @inline(__always)
    package func load<Number: FixedWidthInteger & BitwiseCopyable>(at offset: Int) -> Number {
        unsafe withUnsafeBytes { unsafe $0.loadUnaligned(fromByteOffset: offset, as: Number.self) }
    }

    @inlinable @inline(__always)
    package func slice(at offset: Int, count: Int) -> Self {
        self[(startIndex &+ offset)..<(startIndex &+ offset &+ count)]
    }
}
