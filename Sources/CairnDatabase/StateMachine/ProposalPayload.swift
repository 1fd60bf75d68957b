import CairnBase
import CairnFiles
import CairnProtocol
import CairnStorage

/// What a log entry of a group carries: a batch of physical writes and the version at which they take effect.
///
/// ```
/// version u64 LE ‖ ceiling u64 LE ‖ codec u8 ‖ [count u8 ‖ gaps] ‖ WriteBatch.encoded, compressed or not
/// ```
///
/// The low six bits of the codec are 0 for raw and 1 for snappy. The next one says that the batch has gaps
/// (``PayloadGap``). The high bit says that it writes the system's space beyond session records, so that a replica
/// looks through those batches alone.
struct ProposalPayload {
    /// When the batch takes effect; above every version before it in the log.
    var version: Version
    /// No later version of this group, under any leader, is at or below this.
    var ceiling: Version
    var touchesCatalog: Bool
    var batch: WriteBatch
    /// Those that the batch stores, in its order, where they are decoded already. No part of the encoding.
    var descriptors: [CollectionDescriptor] = []

    static let headerBytes = 17
    /// Smaller batches go raw. The log is written in whole blocks, and a group's entries are that small while its
    /// requests trickle in, when their time counts more than their bytes.
    static let compressedBytesMin = 2 << 10
    /// No larger batch is proposed: older releases do not unpack it, and no WAL takes it.
    static let batchBytesMax = 256 << 20
    /// What a compressed batch may claim to be. Logs of older releases may have 32 MiB that unpack to 21 times as much.
    private static let unpackedBytesMax = 768 << 20

    private static let snappy: UInt8 = 1
    private static let gapped: UInt8 = 0x40
    private static let catalog: UInt8 = 0x80

    func encoded() -> [UInt8] { encoded(batch.encodedSlice, gaps: []) }

    private func encoded(_ raw: ArraySlice<UInt8>, gaps: [PayloadGap]) -> [UInt8] {
        var bytes = header(reserving: Snappy.compressedCountMax(of: raw.count), gaps: gaps)
        if !Self.appendCompressed(raw, to: &bytes) { bytes.append(contentsOf: raw) }
        return bytes
    }

    /// Takes `pieces` for its batch, and returns its encoding without compression, whose bytes the batch shares.
    mutating func join(_ pieces: PiecedBatch) -> [UInt8] {
        var plain = header(reserving: pieces.byteCount)
        batch = pieces.join(behind: &plain)
        return plain
    }

    /// Its encoding after ``join(_:)``, which returned `plain`. What does not compress is not copied again.
    func encoded(_ pieces: PiecedBatch, plain: [UInt8], without shipped: [ShippedValue]) -> [UInt8] {
        let raw = batch.encodedSlice
        if !shipped.isEmpty {
            let (gaps, rest) = PayloadGap.cut(shipped, outOf: pieces, encoded: raw)
            return encoded(rest[...], gaps: gaps)
        }
        // Samples may err, so they do not decide where the batch might not fit into an entry as it is.
        if (1 << 20..<24 << 20).contains(raw.count), Snappy.estimatedShare(of: raw) > 7 / 8 { return plain }
        var bytes = header(reserving: Snappy.compressedCountMax(of: raw.count))
        return Self.appendCompressed(raw, to: &bytes) ? bytes : plain
    }

    private func header(reserving byteCount: Int, gaps: [PayloadGap] = []) -> [UInt8] {
        var writer = ByteWriter(reserving: Self.headerBytes + byteCount)
        writer.append(version.rawValue)
        writer.append(ceiling.rawValue)
        writer.append((touchesCatalog ? Self.catalog : 0) | (gaps.isEmpty ? 0 : Self.gapped))
        if !gaps.isEmpty { PayloadGap.append(gaps, to: &writer) }
        return writer.bytes
    }

    /// - Returns: false, with the header as it was, unless that saves an eighth.
    private static func appendCompressed(_ raw: ArraySlice<UInt8>, to header: inout [UInt8]) -> Bool {
        guard raw.count >= compressedBytesMin else { return false }
        let start = header.count
        // Safety: the span of a live slice, read only.
        unsafe Snappy.compress(raw.span.bytes, appendingTo: &header)
        guard header.count - start <= raw.count - raw.count / 8 else {
            header.removeSubrange(start...)
            return false
        }
        header[headerBytes - 1] |= snappy
        return true
    }

    /// How long the batch of a payload says that it is; 0 when it does not say.
    static func batchByteCount(of bytes: ArraySlice<UInt8>) -> Int {
        guard bytes.count > headerBytes else { return 0 }
        var (rest, gapBytes) = (bytes.dropFirst(headerBytes), 0)
        let codec = bytes[rest.startIndex - 1]
        if codec & gapped != 0 {
            var reader = ByteReader(rest)
            guard let gaps = try? PayloadGap.read(from: &reader) else { return 0 }
            (rest, gapBytes) = (rest.suffix(reader.remaining), gaps.reduce(0) { $0 + $1.byteCount })
        }
        guard codec & ~(catalog | gapped) == snappy else { return gapBytes + rest.count }
        // Safety: the span of a live slice, read only.
        return unsafe gapBytes + ((try? Snappy.declaredCount(of: rest.span.bytes)) ?? 0)
    }

    static func hasGaps(_ bytes: ArraySlice<UInt8>) -> Bool {
        bytes.count > headerBytes && bytes[bytes.startIndex + headerBytes - 1] & gapped != 0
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

    /// - Throws: ``DatabaseError`` with code `corruption`: committed bytes that no leader writes; what `filler` throws.
    init(
        decoding bytes: ArraySlice<UInt8>,
        filler: PayloadGap.Filler = { _, _ throws(DatabaseError) in throw DatabaseError(.corruption, "it has gaps") }
    ) throws(DatabaseError) {
        do {
            var reader = ByteReader(bytes)
            version = Version(rawValue: try reader.integer(UInt64.self))
            ceiling = Version(rawValue: try reader.integer(UInt64.self))
            let codec = try reader.integer(UInt8.self)
            touchesCatalog = codec & Self.catalog != 0
            let gaps = codec & Self.gapped == 0 ? nil : try PayloadGap.read(from: &reader)
            let rest = try reader.slice(count: reader.remaining)
            var raw: ArraySlice<UInt8>
            switch codec & ~(Self.catalog | Self.gapped) {
            case 0: raw = rest
            case Self.snappy: raw = unsafe try Snappy.decompress(rest.span.bytes, limit: Self.unpackedBytesMax)[...]
            default: throw DatabaseError(.corruption, "codec \(codec) is not known")
            }
            if let gaps { raw = try PayloadGap.fill(gaps, in: raw, by: filler) }
            batch = try WriteBatch(decoding: raw)
        } catch let error as DatabaseError where error.storage != nil {
            // The tablet is at fault, not the entry.
            throw error
        } catch {
            throw DatabaseError(.corruption, "a log entry does not decode: \(error)")
        }
    }
}
