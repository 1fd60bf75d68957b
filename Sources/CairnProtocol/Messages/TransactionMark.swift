import CairnBase

/// Which transaction a request or an answer belongs to. An object, so that all others carry one empty word for it.
///
/// ```
/// session 16 bytes ‖ transaction number i64 ‖ snapshot u64 ‖ workspace u64 ‖ serializable u8
/// ```
public final class TransactionMark: Sendable {
    /// The client's session and its number for the transaction; ``reading`` for a snapshot read outside one.
    public let id: SessionStamp
    /// The version that it reads at. Nil in its first request, whose answer names it.
    public let snapshot: Version?
    /// The leader's number for what it holds of the transaction; 0 before it holds anything. No other leader, and no
    /// later term, knows that number, so a transaction cannot go on without its former writes.
    public let workspace: UInt64
    /// Whether the commit has to find unchanged what the transaction has read.
    public let isSerializable: Bool

    public static let reading = SessionStamp(sessionHigh: 0, sessionLow: 0, transactionNumber: -1)

    public init(_ id: SessionStamp, snapshot: Version? = nil, workspace: UInt64 = 0, isSerializable: Bool = false) {
        self.id = id
        self.snapshot = snapshot
        self.workspace = workspace
        self.isSerializable = isSerializable
    }

    convenience init(from reader: inout ByteReader) throws(ProtocolError) {
        let id = SessionStamp(
            sessionHigh: try reader.integer(UInt64.self), sessionLow: try reader.integer(UInt64.self),
            transactionNumber: try reader.integer(Int64.self))
        let snapshot = try reader.integer(UInt64.self)
        self.init(
            id, snapshot: snapshot == 0 ? nil : Version(snapshot), workspace: try reader.integer(UInt64.self),
            isSerializable: try reader.integer(UInt8.self) == 1)
    }

    func append(to writer: inout ByteWriter) {
        writer.append(id.sessionHigh)
        writer.append(id.sessionLow)
        writer.append(id.transactionNumber)
        writer.append(snapshot?.rawValue ?? 0)
        writer.append(workspace)
        writer.append(isSerializable ? 1 : 0 as UInt8)
    }
}

/// What a group's leader needs a router for.
public struct TransactionRecovery: Sendable {
    /// Staged transactions that nobody finishes.
    public let overdue: [(id: SessionStamp, participants: [GroupID])]
    /// The participants of finished ones, which say when those may be forgotten.
    public let participants: [GroupID]

    public init(overdue: [(id: SessionStamp, participants: [GroupID])], participants: [GroupID]) {
        self.overdue = overdue
        self.participants = participants
    }

    public var isEmpty: Bool { overdue.isEmpty && participants.isEmpty }
}

extension SessionStamp: Comparable {
    public static func < (left: SessionStamp, right: SessionStamp) -> Bool {
        (left.sessionHigh, left.sessionLow, left.transactionNumber)
            < (right.sessionHigh, right.sessionLow, right.transactionNumber)
    }

    /// For reports.
    package var text: String {
        "\(String(sessionHigh, radix: 16))-\(String(sessionLow, radix: 16))-\(transactionNumber)"
    }

    /// The same for all numbers of the session.
    package var session: SessionStamp {
        SessionStamp(sessionHigh: sessionHigh, sessionLow: sessionLow, transactionNumber: 0)
    }
}
