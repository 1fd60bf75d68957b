import Glibc

/// Memory that only grows, handed out from chunks and given back all at once.
///
/// Addresses stay valid until the arena goes. The first chunk is small, because a node hosts many engines of which most are
/// idle, and later ones double up to a bound. One thread at a time may allocate.
@safe
struct Arena: ~Copyable {
    static let firstChunkBytes = 64 << 10
    static let chunkBytesMax = 1 << 20

    @safe
    private struct Chunk {
        var address: UnsafeMutableRawPointer
        var byteCount: Int
    }

    private var chunks: [Chunk] = []
    private let reserve: ChunkReserve?
    private var next: UnsafeMutableRawPointer
    /// What is left of the last chunk: bytes that are ready, and behind them those that may have no pages yet.
    private var remaining = 0
    private var unmapped = 0
    /// Bytes taken from the system.
    private(set) var reservedBytes = 0
    /// Bytes handed out.
    private(set) var usedBytes = 0

    /// - Parameter reserve: where chunks come from and go back to as long as it has any, or room.
    init(reserve: ChunkReserve? = nil) {
        self.reserve = reserve
        unsafe next = UnsafeMutableRawPointer(bitPattern: 8)!
    }

    deinit {
        for chunk in chunks {
            if let reserve, chunk.byteCount == Self.chunkBytesMax {
                unsafe reserve.give(chunk.address)
            } else {
                unsafe chunk.address.deallocate()
            }
        }
    }

    /// Uninitialized memory, aligned to eight bytes.
    @inline(__always)
    mutating func allocate(_ byteCount: Int) -> UnsafeMutableRawPointer {
        let rounded = (byteCount &+ 7) & ~7
        if rounded > remaining { grow(rounded) }
        let result = unsafe next
        unsafe next += rounded
        remaining &-= rounded
        usedBytes &+= rounded
        return unsafe result
    }

    private mutating func grow(_ byteCount: Int) {
        if byteCount > remaining + unmapped { addChunk(byteCount) }
        let more = min(unmapped, max(byteCount - remaining, Self.mappedAtOnce))
        if more > 0 { Self.mapPages(at: UInt(bitPattern: unsafe next + remaining), byteCount: more) }
        remaining += more
        unmapped -= more
    }

    private static let mappedAtOnce = 32 << 10

    /// One system call costs less than a fault for each page. It changes no byte; where it fails, the faults come.
    private static func mapPages(at address: UInt, byteCount: Int) {
        // MADV_POPULATE_WRITE, since Linux 5.14.
        let (populate, slack) = (Int32(23), address % UInt(getpagesize()))
        _ = unsafe madvise(UnsafeMutableRawPointer(bitPattern: address - slack), byteCount + Int(slack), populate)
    }

    private mutating func addChunk(_ byteCount: Int) {
        let usual = min(Self.firstChunkBytes << min(chunks.count, 10), Self.chunkBytesMax)
        let size = max(usual, byteCount)
        let spare = unsafe size == Self.chunkBytesMax ? reserve?.take() : nil
        let address = unsafe spare ?? UnsafeMutableRawPointer.allocate(byteCount: size, alignment: 16)
        unsafe chunks.append(Chunk(address: address, byteCount: size))
        unsafe next = address
        // The small chunks of an idle engine are to stay without pages.
        unmapped = unsafe spare == nil && size == Self.chunkBytesMax ? size : 0
        remaining = size - unmapped
        reservedBytes += size
    }
}
