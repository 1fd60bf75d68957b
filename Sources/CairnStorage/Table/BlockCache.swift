import CPrefetch
import Synchronization

/// Decoded blocks of all engines of a process, the most used kept, bounded in bytes.
///
/// Shards with a lock each; within one, the clock algorithm: a hand goes round and takes what was not used since it
/// last came by. Index and filter blocks belong to their open table and are not evicted, but count.
///
/// What is empty takes no memory. A shard is small however large the cache is, because there are things to do under its
/// lock that take as long as it has blocks: to move them to a larger table as it fills, and to go round once when all
/// were used.
public final class BlockCache: Sendable {
    /// A table goes by its file's identity, which no other file has, so that no block of an earlier file of the same name can be mistaken
    /// for its own.
    struct Key: Hashable {
        var table: UInt64
        var offset: UInt64

        /// A number whose bits all depend on both.
        @inline(__always)
        var mixed: UInt64 {
            var mixed = (table &* 0x9E37_79B9_7F4A_7C15) ^ (offset &* 0xC2B2_AE3D_27D4_EB4F)
            mixed ^= mixed >> 29
            return mixed &* 0xBF58_476D_1CE4_E5B9
        }
    }

    private struct Slot {
        var key: Key
        var block: ArraySlice<UInt8>
        var bytes: Int
        var isRecent: Bool
        var isFree: Bool
    }

    private struct Shard {
        var places = BlockPlaces()
        var slots: [Slot] = []
        var free: [Int] = []
        /// Blocks of tables that are gone.
        var retired: [Key] = []
        var hand = 0
        var bytes = 0
        var hits: UInt64 = 0
        var misses: UInt64 = 0
    }

    private static let shardCountMin = 16
    /// With blocks of 16 KiB, some thousands of them.
    private static let shardBytesMax = 64 << 20
    /// What an entry costs beside its block.
    private static let overheadBytes = 128

    public let capacityBytes: Int
    private let shards: [LockedShard]
    /// By how many bits a key's number is shifted to leave its shard's.
    private let shardShift: UInt64
    private let pinned = Atomic<Int>(0)

    private final class LockedShard: Sendable {
        let shard = Mutex(Shard())
    }

    public init(capacityBytes: Int) {
        self.capacityBytes = max(0, capacityBytes)
        var count = Self.shardCountMin
        while count * Self.shardBytesMax < capacityBytes { count *= 2 }
        shards = (0..<count).map { _ in LockedShard() }
        shardShift = UInt64(64 - count.trailingZeroBitCount)
    }

    /// Counts memory that an open table or another cache holds on to; negative when it lets go.
    package func pin(_ bytes: Int) { pinned.add(bytes, ordering: .relaxed) }

    private func shard(of key: Key) -> LockedShard {
        shards[Int(key.mixed >> shardShift)]
    }

    /// - Parameter isLastUse: whether the block will soon be of no use: its table is being replaced.
    func block(_ key: Key, isLastUse: Bool = false) -> ArraySlice<UInt8>? {
        shard(of: key).shard.withLock { shard -> ArraySlice<UInt8>? in
            guard let place = shard.places.find(key)?.slot else {
                shard.misses &+= 1
                return nil
            }
            shard.hits &+= 1
            shard.slots[place].isRecent = !isLastUse
            return shard.slots[place].block
        }
    }

    /// Has the processor fetch what ``prefetch(_:)`` begins with.
    @inline(__always)
    func prefetchPlace(of key: Key) {
        shard(of: key).shard.withLock { $0.places.prefetch(key) }
    }

    /// Has the processor fetch the beginning and the end of a block, if it is here: its reference count and its restarts.
    func prefetch(_ key: Key) {
        shard(of: key).shard.withLock { shard in
            guard let place = shard.places.find(key) else { return }
            let references = unsafe UnsafeRawPointer(bitPattern: place.references)
            // Safety: nothing is read.
            unsafe cairn_prefetch_to_write(references)
            unsafe cairn_prefetch(UnsafeRawPointer(bitPattern: place.references &+ UInt(place.bytesToRestarts)))
            unsafe shard.slots.withUnsafeBufferPointer { slots in
                unsafe cairn_prefetch_to_write(slots.baseAddress.map { unsafe $0 + place.slot })
            }
        }
    }

    func insert(_ block: ArraySlice<UInt8>, _ key: Key) {
        let room = max(0, capacityBytes - pinned.load(ordering: .relaxed)) / shards.count
        let bytes = block.count + Self.overheadBytes
        guard bytes <= room else { return }
        shard(of: key).shard.withLock { shard in
            guard shard.places.find(key) == nil else { return }
            let kept = min(shard.bytes, room) - bytes
            while shard.bytes > kept, let retired = shard.retired.popLast() { Self.evict(retired, &shard) }
            while shard.bytes + bytes > room { Self.evictOne(&shard) }
            let slot = Slot(key: key, block: block, bytes: bytes, isRecent: false, isFree: false)
            if let place = shard.free.popLast() {
                shard.slots[place] = slot
                shard.places.insert(key, BlockPlaces.Place(of: block, slot: place))
            } else {
                shard.places.insert(key, BlockPlaces.Place(of: block, slot: shard.slots.count))
                shard.slots.append(slot)
            }
            shard.bytes += bytes
        }
    }

    /// Has a block make way for the next one that comes, whether the cache is full or not. So a cache grows with the
    /// data, and not with how often that is rewritten. To free it now would give pages back that are needed again soon.
    func retire(_ key: Key) {
        shard(of: key).shard.withLock { if $0.places.find(key) != nil { $0.retired.append(key) } }
    }

    private static func evict(_ key: Key, _ shard: inout Shard) {
        guard let place = shard.places.remove(key)?.slot else { return }
        shard.bytes -= shard.slots[place].bytes
        shard.slots[place].isFree = true
        shard.slots[place].block = []
        shard.free.append(place)
    }

    private static func evictOne(_ shard: inout Shard) {
        while true {
            if shard.hand >= shard.slots.count { shard.hand = 0 }
            let place = shard.hand
            shard.hand += 1
            if shard.slots[place].isFree { continue }
            if shard.slots[place].isRecent {
                shard.slots[place].isRecent = false
                continue
            }
            return evict(shard.slots[place].key, &shard)
        }
    }

    /// How many blocks the fullest shard has: what the longest step under a lock goes by.
    var largestShard: Int { shards.reduce(0) { max($0, $1.shard.withLock { $0.places.count }) } }

    /// Bytes that are no data blocks: indexes, filters and range deletions of open tables, and cached columns.
    public var pinnedBytes: Int { pinned.load(ordering: .relaxed) }

    /// Bytes held, with those of open tables.
    public var usedBytes: Int {
        shards.reduce(pinned.load(ordering: .relaxed)) { $0 + $1.shard.withLock { $0.bytes } }
    }

    public var hits: UInt64 { shards.reduce(0) { $0 + $1.shard.withLock { $0.hits } } }
    public var misses: UInt64 { shards.reduce(0) { $0 + $1.shard.withLock { $0.misses } } }
}
