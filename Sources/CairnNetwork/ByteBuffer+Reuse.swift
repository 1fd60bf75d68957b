package import NIOCore

extension ByteBuffer {
    /// Takes over the memory of a buffer that was just written to a channel. The socket has mostly taken it whole by
    /// then, so that the next message needs no memory of its own; if not, the channel keeps its bytes.
    ///
    /// - Parameter capacityMax: what a connection may keep while it is idle.
    package mutating func reuse(_ written: consuming ByteBuffer, upTo capacityMax: Int) {
        // The write may have called back, and something new may be here.
        guard readableBytes == 0, written.capacity <= capacityMax else { return }
        self = written
        clear()
    }
}
