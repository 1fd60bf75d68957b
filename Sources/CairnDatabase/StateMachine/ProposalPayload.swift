import CairnFiles
import CairnStorage

/// What a log entry of a group carries: a batch of physical writes and the version at which they take effect.
///
/// ```
/// version u64 LE ‖ ceiling u64 LE ‖ codec u8 ‖ WriteBatch.encoded, compressed or not
/// ```
///
/// The low seven bits of the codec are 0 for raw and 1 for snappy; the high bit says that the batch writes the system's
/// space beyond session records, so that a replica looks through those batches alone.
struct ProposalPayload {
    /// When the batch takes effect; above every version before it in the log.
    var version: Version
    /// No later version of this group, under any leader, is at or below this.
    var ceiling: Version
    var touchesCatalog: Bool
    var batch: WriteBatch

    static let headerBytes = 17
    /// Smaller batches go raw: the time would be wasted.
    static let compressedBytesMin = 512
    /// No larger batch is proposed: older releases do not unpack it, and no WAL takes it.
    static let batchBytesMax = 256 << 20
    /// What a compressed batch may claim to be. Logs of older releases may have 32 MiB that unpack to 21 times as much.
    private static let unpackedBytesMax = 768 << 20

    private static let snappy: UInt8 = 1
    private static let catalog: UInt8 = 0x80

    func encoded() -> [UInt8] {
        let raw = batch.encodedSlice
        var bytes = header(reserving: Snappy.compressedCountMax(of: raw.count))
        if !Self.appendCompressed(raw, to: &bytes) { bytes.append(contentsOf: raw) }
        return bytes
    }

    /// Takes `pieces` for its batch, and returns its encoding. What does not compress is copied only once.
    mutating func encode(_ pieces: PiecedBatch) -> [UInt8] {
        var plain = header(reserving: pieces.byteCount)
        batch = pieces.join(behind: &plain)
        let raw = batch.encodedSlice
        // Samples may err, so they do not decide where the batch might not fit into an entry as it is.
        if (1 << 20..<24 << 20).contains(raw.count), Snappy.estimatedShare(of: raw) > 7 / 8 { return plain }
        var bytes = header(reserving: Snappy.compressedCountMax(of: raw.count))
        return Self.appendCompressed(raw, to: &bytes) ? bytes : plain
    }

    private func header(reserving byteCount: Int) -> [UInt8] {
        var writer = ByteWriter(reserving: Self.headerBytes + byteCount)
        writer.append(version.rawValue)
        writer.append(ceiling.rawValue)
        writer.append(touchesCatalog ? Self.catalog : 0)
        return writer.bytes
    }

    /// - Returns: false, with the header as it was, unless that saves an eighth.
    private static func appendCompressed(_ raw: ArraySlice<UInt8>, to header: inout [UInt8]) -> Bool {
        guard raw.count >= compressedBytesMin else { return false }
        // Safety: the span of a live slice, read only.
        unsafe Snappy.compress(raw.span.bytes, appendingTo: &header)
        guard header.count - headerBytes <= raw.count - raw.count / 8 else {
            header.removeSubrange(headerBytes...)
            return false
        }
        header[headerBytes - 1] |= snappy
        return true
    }

    /// How long the batch of a payload says that it is; 0 when it does not say.
    static func batchByteCount(of bytes: ArraySlice<UInt8>) -> Int {
        guard bytes.count > headerBytes else { return 0 }
        let rest = bytes.dropFirst(headerBytes)
        guard bytes[rest.startIndex - 1] & ~catalog == snappy else { return rest.count }
        // Safety: the span of a live slice, read only.
        return unsafe (try? Snappy.declaredCount(of: rest.span.bytes)) ?? 0
    }

    init(version: Version, ceiling: Version, touchesCatalog: Bool, batch: WriteBatch) {
        self.version = version
        self.ceiling = ceiling
        self.touchesCatalog = touchesCatalog
        self.batch = batch
    }

    /// The version of a payload, without a look at the rest; nil when it has none.
    static func version(of bytes: ArraySlice<UInt8>) -> Version? {
        var reader = ByteReader(bytes)
        return (try? reader.integer(UInt64.self)).map(Version.init(rawValue:))
    }

    /// - Throws: ``DatabaseError`` with code `corruption`: committed bytes that no leader writes.
    init(decoding bytes: ArraySlice<UInt8>) throws(DatabaseError) {
        do {
            var reader = ByteReader(bytes)
            version = Version(rawValue: try reader.integer(UInt64.self))
            ceiling = Version(rawValue: try reader.integer(UInt64.self))
            let codec = try reader.integer(UInt8.self)
            touchesCatalog = codec & Self.catalog != 0
            let rest = try reader.slice(count: reader.remaining)
            switch codec & ~Self.catalog {
            case 0: batch = try WriteBatch(decoding: rest)
            case Self.snappy:
                batch = unsafe try WriteBatch(
                    decoding: Snappy.decompress(rest.span.bytes, limit: Self.unpackedBytesMax)[...])
            default: throw DatabaseError(.corruption, "codec \(codec) is not known")
            }
        } catch {
            throw DatabaseError(.corruption, "a log entry does not decode: \(error)")
        }
    }
}
