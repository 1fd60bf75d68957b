import CairnBase

/// Cuts a stream of bytes into messages.
///
/// Bytes go in with ``feed(_:)`` as they arrive, whole messages come out of ``next()``. A length is checked before
/// it is believed, and memory is taken for bytes that have come, never for bytes that were announced, so that a
/// silent or lying peer costs at most what it sent. So is the kind of the message, before its bytes are waited for: the
/// first bytes of another protocol pass for a length now and then.
///
/// - Invariant: at most one incomplete message is held, of at most `messageBytesMax` bytes.
/// - Complexity: each byte is copied once on its way in, and once more if its message came in pieces.
public struct FrameDecoder: Sendable {
    /// It may change between two messages.
    package var messageBytesMax: Int
    /// Bytes that came and were not handed out yet.
    private var buffer: [UInt8] = []
    /// Where in `buffer` the next message starts.
    private var start = 0
    /// Whether memory was taken for the whole of the message that is incomplete.
    private var hasRoom = false
    /// The share of a message that has to be there before memory is taken for all of it, so that it is not copied again
    /// and again as it grows.
    private static let shareForRoom = 8
    /// The array of a longer message is not kept for the few bytes that follow it.
    private static let keptBytesMax = 1 << 20

    public init(messageBytesMax: Int = WireLimits.messageBytesMax) {
        self.messageBytesMax = messageBytesMax
    }

    /// Bytes held, waiting for the rest of their message.
    public var pendingByteCount: Int { buffer.count - start }

    /// The bytes that ``pendingByteCount`` counts.
    package var pending: ArraySlice<UInt8> { buffer[start...] }

    /// Takes bytes from the stream.
    public mutating func feed(_ bytes: UnsafeRawBufferPointer) {
        if start == buffer.count {
            // What was handed out may still share the old array; a new one keeps those slices without a copy.
            buffer = unsafe [UInt8](bytes)
            start = 0
            return
        }
        if start > 0 {
            buffer = [UInt8](buffer[start...])
            start = 0
        }
        unsafe buffer.append(contentsOf: bytes)
    }

    /// The next whole message, header included, or nil when its bytes have not all come.
    ///
    /// - Throws: ``WireError/lengthOutOfBounds(_:)`` and ``WireError/unknownOpCode(_:)``; the stream is of no use after
    ///   that.
    public mutating func next() throws(WireError) -> ArraySlice<UInt8>? {
        guard buffer.count - start >= 4 else { return nil }
        var reader = WireReader(buffer[start...])
        let length = Int(try reader.integer(Int32.self))
        guard length >= MessageHeader.byteCount, length <= messageBytesMax else { throw .lengthOutOfBounds(length) }
        if buffer.count - start >= MessageHeader.byteCount {
            let header = try MessageHeader(parsing: buffer[start...])
            guard OpCode(rawValue: header.opCode) != nil else { throw .unknownOpCode(header.opCode) }
        }
        guard buffer.count - start >= length else {
            if !hasRoom, start == 0, buffer.count * Self.shareForRoom >= length {
                buffer.reserveCapacity(length)
                hasRoom = true
            }
            return nil
        }
        hasRoom = false
        let message = buffer[start..<(start + length)]
        start += length
        if pendingByteCount == 0 || length > max(Self.keptBytesMax, pendingByteCount) {
            // The next bytes may not come for hours, and the message is to be freed with its last user.
            buffer = pendingByteCount == 0 ? [] : [UInt8](buffer[start...])
            start = 0
        }
        return message
    }
}
