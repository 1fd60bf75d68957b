import CairnFiles

/// Writes one table: data blocks as entries come, and at the end filter, range tombstones, index, properties and footer.
///
/// The file is written once, front to back, and synced once. A builder that failed leaves a file that nothing names.
struct TableBuilder {
    private let file: any WritableFile
    private let options: EngineOptions
    private let bloomBitsPerKey: Int
    private let codec: BlockCodec
    private let rawCodec: BlockCodec
    private let sealer: FileCipher.Sealer?
    private var description = TableDescription()
    private let rate: RateLimit?
    /// Takes blocks that would otherwise have to be read from the disk again.
    private let cache: BlockCache?
    private let isInMemory: () -> Bool

    private var block: BlockBuilder
    /// Whether the block has an entry that was not superseded yet.
    private var isBlockCurrent = false
    private var index = BlockBuilder(restartInterval: 1)
    private var output: [UInt8] = []
    private var written: UInt64 = 0
    private var hashes: [UInt64] = []
    /// Of the last beginning that the filter was given: in key order equal ones are neighbours.
    private var lastPrefixHash: UInt64?

    private var hasEntries = false
    private var lastKey: [UInt8] = []
    private var lastButOneKey: [UInt8] = []
    private var lastVersion: UInt64 = 0
    /// The finished block whose index entry waits for the first key after it.
    private var pendingHandle: BlockHandle?

    private static let writeBytes = 256 << 10
    /// The most that one write hands to the disk.
    static let pieceBytes = 1 << 20
    /// What a table's blocks may decode to: a value's limit and its key's, and the room around them.
    static let blockBytesMax = WriteBatch.valueBytesMax + 4 * WriteBatch.keyBytesMax

    /// - Parameters:
    ///   - level: Where the table will stand, which decides how dear its bytes are.
    ///   - path: Where the file is made; nil is its place in `directory`.
    ///   - isInMemory: Asked for each block: whether what it is made of was in memory. Then the block goes to the cache, if the table passes
    ///     the system's.
    init(
        number: UInt64, level: Int, directory: String, path: String? = nil, fileSystem: any FileSystem,
        options: EngineOptions, isInMemory: @escaping () -> Bool = { false }
    ) throws(FileError) {
        self.options = options
        cache = options.tablesPassPageCache ? options.blockCache : nil
        self.isInMemory = isInMemory
        rate = level == 0 ? nil : options.compactionRate
        bloomBitsPerKey = level == 0 ? options.level0BloomBitsPerKey : options.bloomBitsPerKey
        block = BlockBuilder(restartInterval: options.restartInterval)
        description.prefixFilterBytes = bloomBitsPerKey > 0 ? options.prefixFilterBytes : 0
        description.number = number
        description.fileID = fileSystem.makeFileID()
        sealer = fileSystem.keyring?.makeCipher(fileID: description.fileID).makeSealer()
        codec = BlockCodec(
            compression: level < options.uncompressedLevels ? .none : options.compression,
            decodedBytesMax: Self.blockBytesMax)
        rawCodec = BlockCodec(compression: .none, decodedBytesMax: Self.blockBytesMax)
        let path = path ?? FileName.table(number).path(in: directory)
        file = options.tablesPassPageCache ? try fileSystem.createStream(path) : try fileSystem.create(path)
        output.reserveCapacity(Self.writeBytes + 64 << 10)
    }

    var entryCount: UInt64 { description.entries }

    /// What the table takes so far.
    var byteCount: UInt64 { written + UInt64(output.count + block.byteCount) }

    /// Adds an entry; keys ascend, versions of a key descend.
    ///
    /// - Returns: ``byteCount`` after it.
    @discardableResult
    mutating func add(
        _ key: BorrowedBytes, _ version: UInt64, _ kind: EntryKind, _ value: BorrowedBytes, isSuperseded: Bool
    ) throws(FileError) -> UInt64 {
        // Whoever asks for a small value is not to read a large one with it.
        if value.count >= BlockBuilder.largeBytes, !block.isEmpty { try finishBlock() }
        if let handle = pendingHandle {
            addToIndex(handle, next: key)
            pendingHandle = nil
        }
        let isNewKey = !hasEntries || !lastKey.withBorrowedBytes { $0.isEqual(to: key) }
        if isNewKey {
            if !hasEntries { description.range.smallest = key.copied() }
            if bloomBitsPerKey > 0 {
                hashes.append(BloomFilter.hash(key))
                if description.prefixFilterBytes > 0 { addPrefix(of: key) }
            }
            swap(&lastKey, &lastButOneKey)
            lastKey.removeAll(keepingCapacity: true)
            unsafe lastKey.append(contentsOf: key.buffer)
        }
        hasEntries = true
        lastVersion = version
        block.add(key, version, kind, value)
        description.entries += 1
        if kind == .delete { description.deletions += 1 }
        if isSuperseded { description.superseded += 1 } else { isBlockCurrent = true }
        description.smallestVersion = min(description.smallestVersion, version)
        description.largestVersion = max(description.largestVersion, version)
        if block.byteCount >= options.blockBytes { try finishBlock() }
        return byteCount
    }

    private mutating func addPrefix(of key: BorrowedBytes) {
        guard key.count >= description.prefixFilterBytes else { return }
        let hash = PrefixFilter.hash(key.prefix(description.prefixFilterBytes))
        guard hash != lastPrefixHash else { return }
        lastPrefixHash = hash
        hashes.append(hash)
    }

    /// A larger block comes to the cache when somebody reads it. Unasked it would push hundreds of others out, and to
    /// copy it into new pages takes longer than to write it.
    private static let cachedBytesMax = 1 << 20

    private mutating func finishBlock() throws(FileError) {
        block.finish()
        let count = block.bytes.count
        let handle = try writeBlock()
        // Of a large document that changes often, former versions would fill the cache, and hardly anybody asks for
        // them.
        if let cache, isInMemory(), count < (isBlockCurrent ? Self.cachedBytesMax : BlockBuilder.largeBytes) {
            // Of its own size: the builder's buffer has room to spare, and is used again.
            var copy: [UInt8] = []
            copy.reserveCapacity(count)
            copy.append(contentsOf: block.bytes[..<count])
            cache.insert(copy[...], BlockCache.Key(table: description.fileID, offset: handle.offset))
        }
        pendingHandle = handle
        description.blocks += 1
        block.reset()
        isBlockCurrent = false
    }

    private mutating func writeBlock() throws(FileError) -> BlockHandle {
        var codec = codec
        if block.bytes.count >= WriteBatch.longValueBytes, codec.compression != options.compression {
            // All versions of a key are in one table, so those of a long value make an upper level gigabytes long.
            if Snappy.estimatedShare(of: block.bytes[...]) <= 0.5 { codec.compression = options.compression }
        }
        guard block.bytes.count >= Self.writeBytes, codec.compression == .none, sealer == nil else {
            return try write(block.bytes, codec)
        }
        try flushOutput()
        let offset = written
        block.encodePlain(fileID: description.fileID, offset: offset)
        try put(block.bytes)
        return BlockHandle(offset: offset, byteCount: UInt32(block.bytes.count))
    }

    /// An index entry is a key at or after the last of its block and before the first of the next, as short as can be.
    private mutating func addToIndex(_ handle: BlockHandle, next: BorrowedBytes?) {
        var value: [UInt8] = []
        Varint.append(handle.offset, to: &value)
        Varint.append(UInt64(handle.byteCount), to: &value)
        lastKey.withBorrowedBytes { last in
            value.withBorrowedBytes { value in
                guard let next else { return index.add(last, 0, .put, value) }
                let common = last.commonPrefixLength(with: next)
                if common == last.count, common == next.count {
                    // The same key goes on with older versions.
                    index.add(last, lastVersion, .put, value)
                } else if common + 1 < next.count, common < last.count {
                    // One byte more than what they share, taken from the next key, which is longer still.
                    index.add(next.prefix(common + 1), 0, .put, value)
                } else {
                    index.add(last, 0, .put, value)
                }
            }
        }
    }

    private mutating func write(_ bytes: [UInt8], _ codec: BlockCodec) throws(FileError) -> BlockHandle {
        let offset = written + UInt64(output.count)
        let start = output.count
        unsafe codec.encode(
            bytes.span.bytes, fileID: description.fileID, offset: offset, sealer: sealer, appendingTo: &output)
        let handle = BlockHandle(offset: offset, byteCount: UInt32(output.count - start))
        if output.count >= Self.writeBytes { try flushOutput() }
        return handle
    }

    private mutating func flushOutput() throws(FileError) {
        guard !output.isEmpty else { return }
        try put(output)
        output.removeAll(keepingCapacity: true)
    }

    /// Writes in pieces, so that those who sync a log meanwhile wait for one of them and not for all.
    private mutating func put(_ bytes: [UInt8]) throws(FileError) {
        var done = 0
        while done < bytes.count {
            let piece = done..<min(bytes.count, done + Self.pieceBytes)
            try unsafe file.write(bytes.span.bytes.extracting(piece), at: written)
            rate?.pass(piece.count)
            written += UInt64(piece.count)
            done = piece.upperBound
        }
    }

    /// Writes the rest, syncs the file, and returns what the manifest has to know.
    mutating func finish(tombstones: RangeTombstones, mark: UInt64) throws(FileError) -> TableDescription {
        if !block.isEmpty { try finishBlock() }
        if let handle = pendingHandle { addToIndex(handle, next: nil) }
        var footer = TableFooter(fileID: description.fileID)
        footer.cipher = sealer?.label ?? .none
        if !hashes.isEmpty {
            footer.filter = try write(
                BloomFilter.encoded(hashes, bitsPerKey: bloomBitsPerKey), rawCodec)
        }
        description.range.largest = lastKey
        if tombstones.isEmpty { description.lastButOneKey.value = lastButOneKey }
        if !tombstones.isEmpty {
            footer.ranges = try write(tombstones.encoded(), codec)
            let covered = KeyRange(
                smallest: tombstones.fragments.first!.from, largest: tombstones.fragments.last!.to,
                largestIsExclusive: true)
            description.range = hasEntries ? description.range.union(covered) : covered
            for tombstone in tombstones.tombstones {
                description.rangeTombstones += 1
                description.smallestVersion = min(description.smallestVersion, tombstone.version)
                description.largestVersion = max(description.largestVersion, tombstone.version)
            }
        }
        if !index.isEmpty {
            index.finish()
            footer.index = try write(index.bytes, codec)
        }
        description.mark = mark
        footer.properties = try write(description.encoded(), codec)
        output += footer.encoded(at: written + UInt64(output.count))
        try flushOutput()
        try file.synchronizeData()
        description.byteCount = written
        try file.close()
        return description
    }
}
