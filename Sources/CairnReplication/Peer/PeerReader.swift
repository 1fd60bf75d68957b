import CairnBase

/// Reads the fields of a frame from a peer.
typealias PeerReader = BasicByteReader<ArraySlice<UInt8>, PeerCodecError>

extension PeerCodecError: ByteReadingError {
    @usableFromInline
    package init(fault: ByteFault) {
        let code: Code = if case .truncated = fault { .truncated } else { .malformed }
        self.init(code, fault.description)
    }
}
