/// How an iterator uses the ``BlockCache``.
enum CacheUse {
    /// It takes blocks from there, and leaves there what it had to read from the disk.
    case full
    /// It takes blocks from there, and leaves none: for whoever comes by once.
    case passing
    /// As `passing`, for a merge: what it writes takes the place of what it reads.
    case merging(MergedBlocks)
    /// It reads everything from the disk, as a scrub does.
    case none
}

/// How much of a merge's input was in memory, so that as many of the blocks that replace it can be. One thread at a time.
final class MergedBlocks {
    /// Blocks that came out of the cache and have no successor there yet. A merge reads ahead, one block of each table, so that several may
    /// come before the first that it writes.
    private var cached = 0

    func noteCached() { cached += 1 }

    /// Whether the next block that is written takes the place of one from the cache.
    func takeCached() -> Bool {
        guard cached > 0 else { return false }
        cached -= 1
        return true
    }
}
