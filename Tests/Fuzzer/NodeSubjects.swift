import CairnBSON
import CairnBase
import CairnProtocol
import CairnRaft
import CairnSimulator

@testable import CairnDatabase
@testable import CairnFiles
@testable import CairnReplication
@testable import CairnStorage

// What nodes send each other and what they store. No mutation gets past a checksum, so the parsers behind checksums are
// called directly.
extension Subject {
    static let peers = Subject {
        let entry = Entry(term: Term(1), index: LogIndex(1), kind: .normal, payload: [1, 2, 3])
        var (append, snapshot) = ([UInt8](), [UInt8]())
        RaftMessageCodec.append(
            Message(
                from: NodeID(1), to: NodeID(2), term: Term(1),
                kind: .append(previous: .zero, commit: .zero, entries: [entry])), to: &append)
        SnapshotMessage.begin(
            SnapshotTransfer(term: Term(1), number: 1),
            SnapshotMetadata(position: .zero, configuration: Configuration(voters: [NodeID(1)])),
            files: [SnapshotFile(name: "a", byteCount: 1)], keys: []
        ).append(to: &snapshot)
        let request = GroupRequest(.insert, collection: CollectionID(9), body: ["a": 1], documents: [["_id": 1]])
        return [append, snapshot, request.encoded()]
    } read: { bytes in
        _ = try? PeerCodec.messages(in: bytes, cluster: 42, from: NodeID(1), to: NodeID(2))
        _ = try? RaftMessageCodec.decode(bytes, from: NodeID(1), to: NodeID(2))
        _ = try? SnapshotMessage(decoding: bytes)
        _ = try? NodeSign(decoding: bytes)
        _ = try? GroupRequest(decoding: bytes)
        _ = try? GroupAnswer(decoding: bytes)
        _ = Configuration(decoding: bytes)
    }

    static let files = Subject {
        let disk = SimulatedFileSystem(seed: 1)
        var log = try RecordLogWriter.create(
            "/log", header: RecordLogHeader(kind: logKind, number: 1, fileID: 77), in: disk)
        var batch = WriteBatch()
        batch.deleteRange(from: [1], to: [2])
        try log.append(batch.encoded, tag: 1)
        try log.synchronize()
        let keyring = KeyringFile(keys: [.init(id: 1, bytes: Array(repeating: 1, count: 32))], activeID: 1)
        return [try disk.contents(of: "/log"), batch.encoded, keyring.encoded(master: try master()).dropLast(4)]
    } read: { bytes in
        (try? WriteBatch(decoding: bytes))?.forEach { _ in }
        _ = try? ManifestEdit(decoding: bytes, path: "", offset: 0)
        _ = try? BloomFilter(decoding: bytes, path: "", offset: 0).mayContain(7)
        bytes.withUnsafeBytes { _ = try? TableDescription(decoding: BorrowedBytes($0), path: "", offset: 0) }
        try? readBlock(bytes)
        try? readLog(bytes)
        let keyring = bytes + withUnsafeBytes(of: CRC32C.checksum(bytes).littleEndian, Array.init)
        _ = try? KeyringFile(decoding: Array(keyring), master: master(), path: "")
    }

    /// The payloads of a group's log entries.
    static let entries = Subject {
        let value = ShippedValue(bytes: ArraySlice(repeating: 7, count: 600), shipment: .zero, offset: 0)
        var batch = PiecedBatch()
        batch.put([1], sharing: value.bytes)
        var payload = ProposalPayload(version: .zero, ceiling: .zero, touchesCatalog: true, batch: WriteBatch())
        let plain = payload.join(batch)
        return [[], [value]].map { payload.encoded(batch, plain: plain, without: $0) }
    } read: { bytes in
        // An entry may rightly unpack to more than the fuzzer is allowed to allocate.
        guard ProposalPayload.batchByteCount(of: bytes) < 1 << 20 else { return }
        _ = ProposalDescription.lines(of: bytes, showsKeys: true)
    }

    private static let logKind = RecordLogHeader.Kind("FUZZ")

    private static func master() throws -> MasterKey { try MasterKey(Array(repeating: 7, count: 32), source: "") }

    private static func readBlock(_ bytes: ArraySlice<UInt8>) throws {
        let iterator = BlockIterator()
        try iterator.reset(bytes, path: "", offset: 0)
        try iterator.seekToFirst()
        while iterator.isValid {
            _ = iterator.value()
            try iterator.next()
        }
        try iterator.seekToLast()
        while iterator.isValid { try iterator.previous() }
    }

    private static func readLog(_ bytes: ArraySlice<UInt8>) throws {
        let disk = SimulatedFileSystem(seed: 1)
        try disk.create("/log").write(Array(bytes), at: 0)
        var reader = try RecordLogReader("/log", kind: logKind, knownEnd: nil, in: disk)
        while true { if case .end = try reader.nextItem() { return } }
    }
}
