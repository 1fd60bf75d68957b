import CairnBase
import CairnFiles
import CairnRaft

/// Gathers the messages for one peer and channel into frames.
///
/// The bytes of a message are appended where they will be sent from, so that an entry's payload is copied once at
/// most. A frame goes out as soon as it is full; the rest goes out with ``finish(_:)``.
struct FrameBuilder {
    /// To copy a longer payload into new pages, once for each follower, would hold the loop.
    static let copiedBytesMax = 1 << 20

    let peer: NodeID
    let channel: PeerChannel
    private let cluster: UInt64
    private let node: NodeID
    private var frame: [UInt8] = []
    private var count: UInt32 = 0
    /// The size of the last frame, from which the next one's buffer is guessed.
    private var lastBytes = 512

    init(cluster: UInt64, node: NodeID, peer: NodeID, channel: PeerChannel) {
        self.cluster = cluster
        self.node = node
        self.peer = peer
        self.channel = channel
    }

    var isEmpty: Bool { count == 0 }

    /// Adds one message whose kind and fields `write` appends, about `byteCount` of them.
    @inline(__always)
    mutating func add(
        group: GroupID, byteCount: Int, to transport: any PeerTransport, _ write: (inout [UInt8]) -> Void
    ) {
        if count > 0, frame.count + byteCount > PeerCodec.bytesWanted { finish(transport) }
        if count == 0 { begin(byteCount: byteCount) }
        let start = frame.count
        frame.append(littleEndian: UInt32(0))
        frame.append(littleEndian: group.rawValue)
        write(&frame)
        frame.store(UInt32(frame.count - start - 4), at: start)
        count += 1
    }

    /// Adds a Raft message. The payload of a large last entry is not copied: it ends the frame, which goes out at once.
    @inline(__always)
    mutating func add(_ message: Message, of group: GroupID, to transport: any PeerTransport) {
        let byteCount = RaftMessageCodec.byteCount(of: message)
        guard byteCount > Self.copiedBytesMax, case .append(_, _, let entries) = message.kind,
            let tail = entries.last?.payload, tail.count > Self.copiedBytesMax
        else {
            return add(group: group, byteCount: byteCount, to: transport) { RaftMessageCodec.append(message, to: &$0) }
        }
        finish(transport)
        add(group: group, byteCount: byteCount - tail.count, to: transport) {
            RaftMessageCodec.append(message, withLastPayload: false, to: &$0)
        }
        frame.store(UInt32(frame.count + tail.count - PeerCodec.headerBytes - 4), at: PeerCodec.headerBytes)
        transport.send(seal(followedBy: tail), followedBy: tail, to: peer, over: channel)
    }

    private mutating func begin(byteCount: Int) {
        frame = []
        frame.reserveCapacity(max(lastBytes, PeerCodec.headerBytes + byteCount + 64))
        frame.append(littleEndian: PeerCodec.magic)
        frame.append(littleEndian: PeerCodec.protocolVersion)
        frame.append(littleEndian: UInt16(0))
        frame.append(littleEndian: cluster)
        frame.append(littleEndian: node.rawValue)
        frame.append(littleEndian: peer.rawValue)
        frame.append(littleEndian: UInt32(0))
        frame.append(littleEndian: UInt32(0))
        frame.append(littleEndian: UInt32(0))
    }

    /// Sends what was gathered, if anything.
    mutating func finish(_ transport: any PeerTransport) {
        guard count > 0 else { return }
        transport.send(seal(followedBy: nil), to: peer, over: channel)
    }

    /// Fills in the header of what was gathered, and hands that over.
    private mutating func seal(followedBy tail: ArraySlice<UInt8>?) -> [UInt8] {
        let byteCount = frame.count + (tail?.count ?? 0)
        precondition(byteCount <= PeerCodec.bytesMax, "a frame of \(byteCount) bytes")
        frame.store(UInt32(byteCount - PeerCodec.headerBytes), at: 32)
        frame.store(count, at: 36)
        let checksum = PeerCodec.checksum(header: frame[..<40], body: frame[PeerCodec.headerBytes...])
        frame.store(tail.map { CRC32C.checksum($0, extending: checksum) } ?? checksum, at: 40)
        lastBytes = min(frame.count + frame.count / 4, 1 << 20)
        let sent = frame
        frame = []
        count = 0
        return sent
    }
}
