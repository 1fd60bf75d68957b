import CMalloc
import CairnQuery
import Dispatch
import NIOPosix

/// Gives memory that the process has freed back to the system.
///
/// glibc keeps it for the next request, in a heap for every few threads. Left to itself it learns from large pieces
/// that it may keep 64 MiB unused at the end of each heap, and what lies between pieces in use it never gives back.
///
/// Measured on one node with 50,000 documents of 1 kB, 20 seconds after 16 pipelines that group and sort them all,
/// eight at a time: 277 MiB are resident with this type and 1,715 MiB without. In its place, and with their default
/// settings, mimalloc 2.0 leaves 604 MiB and jemalloc 5.3 leaves 1,169 MiB.
struct FreedMemory {
    /// How much larger the process gets before a look through its heaps is worth while.
    static let growthBytes: UInt64 = 128 << 20
    /// A look takes up to a hundred milliseconds, and a thread may wait for its own heap meanwhile.
    static let secondsBetweenLooks = 5
    private static let looks = DispatchQueue(label: "cairn.trim")

    /// What the process holds besides its storage when queries do not make it larger: what was left after the last
    /// look, or less since.
    private var restingBytes: UInt64 = 0
    private var secondsSinceLook = 0
    private var queriesAtLook: UInt64 = 0

    /// Fixes what a heap may keep. To be called when the process starts.
    static func limitHeaps() {
        // Larger pieces have pages of their own, which go back when they are freed. To get those takes longer than to
        // copy a document, and the largest documents are copied some times on their way: theirs are kept for the next
        // one.
        _ = mallopt(M_MMAP_THRESHOLD, 32 << 20)
        _ = mallopt(M_TRIM_THRESHOLD, 64 << 20)
    }

    /// Has other threads free the long queries that a loop is done with. To be called when the process starts.
    static func relieveLoops() {
        Remains.disposal.withLock {
            $0 = { free in
                guard MultiThreadedEventLoopGroup.currentEventLoop != nil else { return }
                // By then the turn is over in which the loop lets go of them. If not, the loop frees them itself.
                DispatchQueue.global().asyncAfter(deadline: .now() + .milliseconds(100), execute: free)
            }
        }
    }

    /// Looks through the heaps when it is time to, on another thread.
    ///
    /// - Parameters:
    ///   - storage: bytes of the block cache and the memtables.
    ///   - queries: bytes that the node's queries hold.
    mutating func everySecond(heldByStorage storage: Int, heldByQueries queries: Int) {
        let resident = MachineFacts.residentBytes()
        guard isLookDue(resident: resident, storage: UInt64(storage), queries: UInt64(queries)) else { return }
        // Not one at low priority, as NIO's shared ones may be: it would have others wait for their heap.
        Self.looks.async { _ = malloc_trim(0) }
    }

    /// - Parameters:
    ///   - resident: bytes that the process holds.
    ///   - storage: bytes of them that the storage holds. While a cache fills, nothing is freed that could be found,
    ///     and what a look gives back, the next memtable has to ask for again.
    ///   - queries: bytes of them that queries hold. They are free soon, and the next look is to find them.
    mutating func isLookDue(resident: UInt64, storage: UInt64, queries: UInt64) -> Bool {
        let resident = resident - min(resident, storage)
        secondsSinceLook += 1
        if secondsSinceLook == 1 {
            // What queries held during the look was not found, though they may have ended since.
            restingBytes = resident - min(resident, max(queries, queriesAtLook))
        } else {
            restingBytes = min(restingBytes, resident - min(resident, queries))
        }
        guard secondsSinceLook >= Self.secondsBetweenLooks, resident > restingBytes + Self.growthBytes else {
            return false
        }
        secondsSinceLook = 0
        queriesAtLook = queries
        return true
    }
}
