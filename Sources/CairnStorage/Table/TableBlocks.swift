/// The blocks that a table may have in the cache, known without its file.
struct TableBlocks: Sendable {
    let fileID: UInt64
    let index: ArraySlice<UInt8>
    let cache: BlockCache

    /// Tells the cache that nobody will ask for them again. O(blocks), so not for an event loop.
    func retire() throws(StorageError) {
        let entries = BlockIterator()
        try entries.reset(index, path: "", offset: 0)
        try entries.seekToFirst()
        while entries.isValid, let handle = TableReader.handle(entries.lentValue) {
            cache.retire(BlockCache.Key(table: fileID, offset: handle.offset))
            try entries.next()
        }
    }
}
