import CairnBSON
import CairnBase

/// What a group answers when it did what was asked (errors of single statements included).
public struct GroupReply: Sendable {
    /// The result's fields; each ``GroupOperation`` says which.
    public var body: Document
    /// The documents of a batch.
    public var documents: [Document]
    /// The version of the last entry in which the request wrote. If it wrote nothing, the applied version, which is at
    /// or above all that it read. Zero unless the request had a time.
    public var time = Version.zero
    /// For a statement of a transaction: its snapshot, and what the group holds of it.
    public var transaction: TransactionMark?

    public init(body: Document = Document(), documents: [Document] = []) {
        self.body = body
        self.documents = documents
    }

    /// Bytes of all its documents.
    public var byteCount: Int { documents.reduce(body.byteCount) { $0 + $1.byteCount } }

    /// Whether a joint read would have taken too long: the groups have to be asked one by one.
    public var isUnfinished: Bool { CursorReply(body).isUnfinished }

    /// The cursor to ask for more; 0 when there is no more.
    package var openCursor: Int64 { CursorReply(body).cursor }
}

/// Why a group did not do what was asked. Nothing was changed, except where ``unavailable(_:)`` leaves it open.
public enum GroupFailure: Error, Sendable {
    /// Another replica leads; its node, when known.
    case notLeader(hint: NodeID?)
    /// The group's descriptor is newer than the sender's, or the group does not own what the request is about: refresh
    /// the map and repeat. `current` is the group's epoch.
    case staleEpoch(current: UInt64)
    /// The group's descriptor is missing or older than the sender's (`have`, nil: missing): send it with
    /// ``GroupOperation/installDescriptor`` and repeat.
    case needsDescriptor(have: UInt64?)
    /// The collection was dropped; its id never comes back.
    case droppedCollection
    /// Another try of the same numbered write has asked since, or another leader has come, which remembers no tries:
    /// ask all groups again before you choose one.
    case claimLost
    /// The client's own mistake or a limit, with MongoDB's code.
    case error(QueryError)
    /// The group cannot answer now, or cannot know whether the write will last (leadership lost while it was under
    /// way).
    case unavailable(String)
}

extension GroupFailure {
    /// All releases refuse with these words, so they tell it from other reasons without a new kind of answer.
    private static let crowdedWords = "has too many requests waiting"

    /// The replica is at work, and has no room for the request. It has done nothing of it.
    package static func crowded(_ group: GroupID) -> GroupFailure {
        .unavailable("group \(group.rawValue) \(crowdedWords)")
    }

    package var isCrowded: Bool {
        if case .unavailable(let reason) = self { reason.hasSuffix(Self.crowdedWords) } else { false }
    }
}

/// The answer to a ``GroupRequest`` as it travels between nodes.
///
/// ```
/// format u8 = 1 ‖ kind u8 ‖ …
///   0 reply              body (BSON) ‖ count u32 ‖ document (BSON) …
///   1 not leader         known u8 ‖ node u64
///   2 stale epoch        current u64
///   3 needs descriptor   known u8 ‖ have u64
///   4 dropped collection
///   5 error              code i32 ‖ message (u32 length ‖ UTF-8) ‖ detailed u8 [‖ details (BSON)]
///   6 unavailable        message
///   7 claim lost
///   8 reply with a time  time u64 ‖ as 0
///   9 and a transaction  time u64 ‖ TransactionMark ‖ as 0
/// ```
public enum GroupAnswer: Sendable {
    case reply(GroupReply)
    case failure(GroupFailure)

    private static let format: UInt8 = 1

    /// Bytes of the documents that it has.
    public var byteCount: Int { if case .reply(let reply) = self { reply.byteCount } else { 0 } }

    public func encoded() -> [UInt8] {
        var writer = ByteWriter(reserving: 64 + byteCount)
        append(to: &writer)
        return writer.bytes
    }

    package func append(to writer: inout ByteWriter) {
        writer.append(Self.format)
        switch self {
        case .reply(let reply):
            let kind: UInt8 = reply.transaction != nil ? 9 : reply.time != .zero ? 8 : 0
            writer.append(kind)
            if kind != 0 { writer.append(reply.time.rawValue) }
            reply.transaction?.append(to: &writer)
            writer.append(reply.body.bytes)
            writer.append(UInt32(reply.documents.count))
            for document in reply.documents { writer.append(document.bytes) }
        case .failure(let failure):
            switch failure {
            case .notLeader(let hint):
                writer.append(1 as UInt8)
                writer.append(hint == nil ? 0 : 1 as UInt8)
                writer.append(hint?.rawValue ?? 0)
            case .staleEpoch(let current):
                writer.append(2 as UInt8)
                writer.append(current)
            case .needsDescriptor(let have):
                writer.append(3 as UInt8)
                writer.append(have == nil ? 0 : 1 as UInt8)
                writer.append(have ?? 0)
            case .droppedCollection:
                writer.append(4 as UInt8)
            case .error(let error):
                writer.append(5 as UInt8)
                writer.append(error.code.rawValue)
                writer.append(error.message)
                writer.append(error.details == nil ? 0 : 1 as UInt8)
                if let details = error.details { writer.append(details.bytes) }
            case .unavailable(let message):
                writer.append(6 as UInt8)
                writer.append(message)
            case .claimLost:
                writer.append(7 as UInt8)
            }
        }
    }

    /// Reads what ``encoded()`` wrote; documents are slices of `bytes`, not copies.
    ///
    /// - Throws: ``ProtocolError``.
    public init(decoding bytes: ArraySlice<UInt8>, validating: Bool = true) throws(ProtocolError) {
        var reader = ByteReader(bytes)
        let format = try reader.integer(UInt8.self)
        guard format == Self.format else { throw ProtocolError("answer format \(format) is not known") }
        let kind = try reader.integer(UInt8.self)
        switch kind {
        case 0, 8, 9:
            let time = Version(kind == 0 ? 0 : try reader.integer(UInt64.self))
            let transaction = kind == 9 ? try TransactionMark(from: &reader) : nil
            let body = try reader.document(validating: validating)
            var reply = GroupReply(body: body, documents: try reader.documents(validating: validating))
            (reply.time, reply.transaction) = (time, transaction)
            self = .reply(reply)
        case 1:
            let known = try reader.integer(UInt8.self)
            let node = try reader.integer(UInt64.self)
            self = .failure(.notLeader(hint: known == 1 ? NodeID(node) : nil))
        case 2:
            self = .failure(.staleEpoch(current: try reader.integer(UInt64.self)))
        case 3:
            let known = try reader.integer(UInt8.self)
            let epoch = try reader.integer(UInt64.self)
            self = .failure(.needsDescriptor(have: known == 1 ? epoch : nil))
        case 4:
            self = .failure(.droppedCollection)
        case 5:
            let number = try reader.integer(Int32.self)
            let message = try reader.string()
            let detailed = try reader.integer(UInt8.self)
            let details = detailed == 1 ? try reader.document(validating: validating) : nil
            self = .failure(.error(QueryError(ErrorCode(rawValue: number), message, details: details)))
        case 6:
            self = .failure(.unavailable(try reader.string()))
        case 7:
            self = .failure(.claimLost)
        default:
            throw ProtocolError("answer kind \(kind) is not known")
        }
        try reader.expectEnd()
    }
}

extension GroupAnswer {
    package var result: Result<GroupReply, GroupFailure> {
        switch self {
        case .reply(let reply): .success(reply)
        case .failure(let failure): .failure(failure)
        }
    }
}
