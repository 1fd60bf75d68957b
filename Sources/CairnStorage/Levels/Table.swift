import CairnFiles
import Synchronization

/// A table of the tree: what the manifest says about it, and the open file once someone has read from it.
///
/// Views and iterators share it. When a compaction has replaced it and the last of them lets go, its file is removed.
final class Table: Sendable {
    let description: TableDescription
    /// What a ``DeletionSurvey`` knows of it: what its deletions hide, how many of them walks have passed, and whether
    /// the two pay for a merge.
    let finding = Mutex<DeletionSurvey.Finding?>(nil)
    let passedDeletions = Atomic<UInt64>(0)
    let isWorthMerging = Atomic(false)
    private let opened = Mutex<TableReader?>(nil)
    private let isObsolete = Atomic<Bool>(false)
    private let path: String
    private let fileSystem: any FileSystem
    private let cache: BlockCache
    private let janitor: FileJanitor

    init(
        _ description: TableDescription, directory: String, fileSystem: any FileSystem, cache: BlockCache,
        janitor: FileJanitor
    ) {
        self.description = description
        self.fileSystem = fileSystem
        self.cache = cache
        self.janitor = janitor
        path = FileName.table(description.number).path(in: directory)
    }

    deinit {
        // Closed first, so that it is the janitor who waits for the blocks to be freed.
        let blocks = opened.withLock { $0.take()?.blocks }
        if isObsolete.load(ordering: .acquiring) { janitor.remove([path], blocks: blocks) }
    }

    var range: KeyRange { description.range }

    /// Whether `key` may be in it, by its range alone.
    ///
    /// Often one key that changes with every write stands at the end, such as a collection's totals, and new keys have
    /// their place right before it. A table that is known to have nothing there is not asked for them.
    @inline(__always)
    func mayHave(_ key: BorrowedBytes) -> Bool {
        guard let lastButOne = description.lastButOneKey.value else { return range.contains(key) }
        guard lastButOne.withBorrowedBytes({ $0.compare(key) < 0 }) else { return !range.isAfter(key) }
        return range.largest.withBorrowedBytes { $0.isEqual(to: key) }
    }

    /// The opposite, for a key that is known to be within its range.
    @inline(__always)
    func hasGap(at key: BorrowedBytes) -> Bool {
        description.lastButOneKey.value?.withBorrowedBytes { $0.compare(key) < 0 } == true
            && !range.largest.withBorrowedBytes { $0.isEqual(to: key) }
    }

    /// No manifest that could still count names it: its file goes with the last reader.
    func markObsolete() { isObsolete.store(true, ordering: .releasing) }

    /// The open table. Opening it reads the disk, which `mode` may forbid.
    func reader(_ mode: ReadMode = .any) throws(StorageError) -> TableReader {
        if let reader = opened.withLock({ $0 }) { return reader }
        if mode == .cacheOnly { throw StorageError(.wouldNeedDisk, "the table is not open", file: path) }
        // Two threads may open it at once; one of the readers is then dropped.
        let fresh = try reopened()
        return opened.withLock { opened in
            if let opened { return opened }
            opened = fresh
            return fresh
        }
    }

    /// A reader that has read the index and the filter anew; the usual one has had them in memory for long.
    func reopened() throws(StorageError) -> TableReader {
        try TableReader(description, path: path, fileSystem: fileSystem, cache: cache)
    }
}
