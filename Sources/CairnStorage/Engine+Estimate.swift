extension Engine {
    /// About how many entries lie from `lower` up to, and without, `upper`: what a planner compares ways to read by.
    ///
    /// Every source tells how much of it lies before each end, a memtable by the nodes of its tree, a table by its index
    /// block. Deletions and superseded versions count as entries. In a table what lies between two keys of one data block
    /// is nothing, so a small stretch may be estimated as nothing, and its edges as a block too much or too little.
    ///
    /// - Parameter mode: with `cacheOnly`, tables have to be open.
    /// - Throws: ``StorageError`` with code `corruption` or `io`; `wouldNeedDisk` if `mode` forbids to open a table.
    /// - Complexity: O(tables + log entries), and no data block is read.
    public func estimateEntries(
        from lower: ArraySlice<UInt8>, to upper: ArraySlice<UInt8>, mode: ReadMode = .any
    ) throws(StorageError) -> Int {
        Int(max(0, try sum(.entries, from: lower, to: upper, mode)).rounded())
    }

    /// About how many bytes of tables lie from `lower` up to, and without, `upper`: as they are on the disk, compressed, with what newer
    /// versions stand before. What is in memory only does not count.
    ///
    /// - Parameter mode: with `cacheOnly`, of a table that is not open only the whole counts: what lies partly there counts as nothing.
    /// - Throws: ``StorageError`` with code `corruption` or `io`.
    /// - Complexity: O(tables), and no data block is read.
    public func estimateTableBytes(
        from lower: ArraySlice<UInt8>, to upper: ArraySlice<UInt8>, mode: ReadMode = .any
    ) throws(StorageError) -> UInt64 {
        UInt64(try sum(.tableBytes, from: lower, to: upper, mode))
    }

    private enum Quantity { case entries, tableBytes }

    private func sum(
        _ quantity: Quantity, from lower: ArraySlice<UInt8>, to upper: ArraySlice<UInt8>, _ mode: ReadMode
    ) throws(StorageError) -> Double {
        let view = try readView(nil)
        return try lower.withBorrowedBytes { low throws(StorageError) in
            try upper.withBorrowedBytes { high throws(StorageError) in
                guard low.compare(high) < 0 else { return 0 }
                var sum = 0.0
                if quantity == .entries {
                    sum += view.active.estimateEntries(before: high) - view.active.estimateEntries(before: low)
                    for frozen in view.frozen {
                        sum +=
                            frozen.memtable.estimateEntries(before: high) - frozen.memtable.estimateEntries(before: low)
                    }
                }
                for level in view.tables.levels {
                    for table in level where !table.range.isBefore(low) && !table.range.isAfter(high) {
                        let description = table.description
                        let whole = quantity == .entries ? description.entries : description.byteCount
                        do throws(StorageError) {
                            sum += try table.share(from: low, to: high, mode) * Double(whole)
                        } catch {
                            guard quantity == .tableBytes, error.code == .wouldNeedDisk else { throw error }
                        }
                    }
                }
                return sum
            }
        }
    }
}

extension Table {
    /// The part of its data, 0 to 1, that lies between two keys.
    func share(
        from lower: BorrowedBytes, to upper: BorrowedBytes, _ mode: ReadMode
    ) throws(StorageError) -> Double {
        let (beginsWithin, endsWithin) = (range.isAfter(lower), range.isBefore(upper))
        if beginsWithin, endsWithin { return 1 }
        let reader = try reader(mode)
        let start = beginsWithin ? 0 : try reader.share(before: lower)
        let end = endsWithin ? 1 : try reader.share(before: upper)
        return max(0, end - start)
    }
}

extension TableReader {
    /// The part of the data blocks, 0 to 1, that lies before the one where `key` would be.
    fileprivate func share(before key: BorrowedBytes) throws(StorageError) -> Double {
        guard let index = try makeIndexIterator() else { return 0 }
        try index.seek(to: key, .max)
        guard index.isValid else { return 1 }
        guard let block = TableReader.handle(index.lentValue) else { throw malformed(0) }
        // Behind the last data block there is more than the index.
        try index.seekToLast()
        guard let last = TableReader.handle(index.lentValue) else { throw malformed(0) }
        return min(1, Double(block.offset) / max(Double(last.offset) + Double(last.byteCount), 1))
    }
}
