import Synchronization

/// A memtable's long values as readers get them: one copy of each for all who read it at the time, or no copy at all.
///
/// To copy 16 MB takes milliseconds, and many clients may ask for the same document at once: with a copy each, they
/// would take a node's memory.
final class LentValues: Sendable {
    /// From here on a copy costs more than to look whether there is one.
    static let byteCount = 256 << 10
    /// Bytes that are kept for who comes next. A scan reads each value once.
    private static let keptBytesMax = 32 << 20

    private struct Copies {
        var byAddress: [UInt: ArraySlice<UInt8>] = [:]
        var byteCount = 0
    }

    private let copies = Mutex(Copies())
    /// Those that the memtable shares with their batches, by their addresses. Its entries point into them.
    private let shared = Mutex<[UInt: ArraySlice<UInt8>]>([:])

    func keep(_ value: ArraySlice<UInt8>) {
        let address = value.withBorrowedBytes { unsafe UInt(bitPattern: $0.base) }
        shared.withLock { $0[address] = value }
    }

    func copy(of value: BorrowedBytes) -> ArraySlice<UInt8> {
        let address = unsafe UInt(bitPattern: value.base)
        if let original = shared.withLock({ $0[address] }) { return original }
        if let copy = copies.withLock({ $0.byAddress[address] }) { return copy }
        // Nobody waits for the lock meanwhile. Of two who copy the same, the second throws its own away.
        let made = value.copied()[...]
        return copies.withLock { copies in
            if let copy = copies.byAddress[address] { return copy }
            if copies.byteCount + made.count > Self.keptBytesMax { copies = Copies() }
            copies.byAddress[address] = made
            copies.byteCount += made.count
            return made
        }
    }
}
