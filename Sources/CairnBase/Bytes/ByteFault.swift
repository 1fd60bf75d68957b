/// Why a ``BasicByteReader`` cannot go on.
@usableFromInline
package enum ByteFault: Hashable, Sendable, CustomStringConvertible {
    case truncated(need: Int, remaining: Int)
    /// A count names more things than the bytes can hold.
    case tooManyItems(Int, remaining: Int)
    case trailingBytes(Int)
    /// A varint has more than 64 bits.
    case overlongVarint

    @usableFromInline
    package var description: String {
        switch self {
        case .truncated(let need, let remaining): "the message ends early: \(need) needed, \(remaining) bytes left"
        case .tooManyItems(let count, let remaining): "\(count) items claimed, \(remaining) bytes left"
        case .trailingBytes(let count): "\(count) bytes follow the message"
        case .overlongVarint: "a varint has more than 64 bits"
        }
    }
}

/// The error that a ``BasicByteReader`` throws, so that a decoder with typed throws needs no `catch` for each field.
@usableFromInline
package protocol ByteReadingError: Error {
    init(fault: ByteFault)
}

/// For decoders that have no error of their own.
extension ByteFault: ByteReadingError {
    @inlinable @inline(__always)
    package init(fault: ByteFault) { self = fault }
}
