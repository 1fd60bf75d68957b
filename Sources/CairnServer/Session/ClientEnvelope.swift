import CairnBSON
import CairnWire

/// The way in which a client's message came, so that its answer goes back in the same one, and whether an answer is
/// wanted.
struct ClientEnvelope: Sendable {
    private enum Kind: Sendable {
        case message(OpMsg.Flags)
        case query
    }

    let requestID: Int32
    private let kind: Kind
    let compressor: Compressor?

    /// Reads what stands before the documents.
    ///
    /// - Parameters:
    ///   - bytes: the message, unpacked.
    ///   - header: its header.
    ///   - compressor: by which it was packed.
    /// - Throws: ``WireError``, never `document`.
    init(parsing bytes: ArraySlice<UInt8>, _ header: MessageHeader, compressor: Compressor?) throws(WireError) {
        requestID = header.requestID
        self.compressor = compressor
        switch OpCode(rawValue: header.opCode) {
        case .message: kind = .message(try OpMsg.Flags(of: bytes))
        case .query: kind = .query
        default: throw .unknownOpCode(header.opCode)
        }
    }

    var isQuery: Bool { if case .query = kind { true } else { false } }

    /// Whether it is an `OP_MSG` without flags or compression.
    var isPlain: Bool { if case .message(let flags) = kind { flags.isEmpty && compressor == nil } else { false } }

    var expectsReply: Bool {
        if case .message(let flags) = kind { !flags.contains(.moreToCome) } else { true }
    }

    /// Whether the client takes several answers to this one request.
    var allowsExhaust: Bool {
        if case .message(let flags) = kind { flags.contains(.exhaustAllowed) } else { false }
    }

    /// The bytes of the answer, in the same envelope.
    ///
    /// - Parameters:
    ///   - appendix: fields that follow those of the reply.
    ///   - answered: the message that it answers, when that is not the request but the answer before this one.
    ///   - isMoreToCome: whether another answer follows without a request.
    func encode(
        _ reply: Document, appendix: Document = Document(), requestID number: Int32, responseTo answered: Int32? = nil,
        isMoreToCome: Bool = false
    ) -> [UInt8] {
        let bytes: [UInt8]
        switch kind {
        case .query: bytes = OpReply.encoded(document: reply, requestID: number, responseTo: answered ?? requestID)
        case .message(let flags):
            bytes = OpMsg(flags: flags.ofAnswer(isMoreToCome: isMoreToCome), body: reply, appendix: appendix)
                .encoded(requestID: number, responseTo: answered ?? requestID)
        }
        guard let compressor, let packed = try? OpCompressed.pack(bytes, with: compressor) else { return bytes }
        return packed
    }

    /// The same bytes for a long answer, which is not copied unless it has to be packed.
    func encodeInParts(
        _ reply: Document, appendix: Document, requestID number: Int32, responseTo answered: Int32, isMoreToCome: Bool
    ) -> [ArraySlice<UInt8>] {
        guard case .message(let flags) = kind, compressor == nil else {
            let whole = encode(
                reply, appendix: appendix, requestID: number, responseTo: answered, isMoreToCome: isMoreToCome)
            return [whole[...]]
        }
        return OpMsg(flags: flags.ofAnswer(isMoreToCome: isMoreToCome), body: reply, appendix: appendix)
            .encodedInParts(requestID: number, responseTo: answered)
    }
}

extension OpMsg.Flags {
    /// Those of the answer to a request that has these.
    fileprivate func ofAnswer(isMoreToCome: Bool) -> Self {
        intersection(.checksumPresent).union(isMoreToCome ? .moreToCome : [])
    }
}
