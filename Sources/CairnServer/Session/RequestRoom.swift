import DequeModule

/// Decides which connections of a node may have a long message in memory, from its arrival until it is answered.
///
/// A message gets room for all its bytes at once: messages that were each read in part could fill the room, and none
/// would ever end. Messages of about the same length wait in one line, in order of arrival. A line that holds less than
/// its share goes on even when the room is full, so a few megabytes do not wait for a queue of the longest messages,
/// and no line starves.
///
/// - Invariant: ``heldBytes`` is at most `bytesMax`, plus a share and one message for each line.
struct RequestRoom {
    private struct Claim {
        let byteCount: Int
        var isGranted = false

        var line: Int { RequestRoom.lengths.count { $0 < byteCount } }
    }

    private struct Line {
        var waiting: Deque<ConnectionID> = []
        var heldBytes = 0
    }

    /// The longest messages of all lines but the last.
    static let lengths = [1 << 20, 8 << 20]
    /// A line's share is one such part of `bytesMax`.
    static let parts = 16

    private let bytesMax: Int
    private var claims: [ConnectionID: Claim] = [:]
    private var lines = [Line](repeating: Line(), count: lengths.count + 1)

    init(bytesMax: Int) { self.bytesMax = bytesMax }

    var heldBytes: Int { lines.reduce(0) { $0 + $1.heldBytes } }
    var waitingCount: Int { lines.reduce(0) { $0 + $1.waiting.count } }

    /// Asks for room for a connection's next message. A connection has one claim at a time.
    ///
    /// - Returns: whether it has the room now. Otherwise a later ``release(_:)`` names it.
    mutating func claim(_ byteCount: Int, for connection: ConnectionID) -> Bool {
        precondition(claims[connection] == nil, "a connection claims room twice")
        let claim = Claim(byteCount: byteCount)
        claims[connection] = claim
        lines[claim.line].waiting.append(connection)
        return lines[claim.line].waiting.count == 1 && grantFirst(of: claim.line) != nil
    }

    /// Ends a connection's claim, granted or not.
    ///
    /// - Returns: the connections that have room now.
    mutating func release(_ connection: ConnectionID) -> [ConnectionID] {
        guard let claim = claims.removeValue(forKey: connection) else { return [] }
        if claim.isGranted {
            lines[claim.line].heldBytes -= claim.byteCount
        } else if let place = lines[claim.line].waiting.firstIndex(of: connection) {
            lines[claim.line].waiting.remove(at: place)
        }
        var granted: [ConnectionID] = []
        for line in lines.indices {
            while let next = grantFirst(of: line) { granted.append(next) }
        }
        return granted
    }

    private mutating func grantFirst(of line: Int) -> ConnectionID? {
        guard let first = lines[line].waiting.first, let byteCount = claims[first]?.byteCount,
            heldBytes + byteCount <= bytesMax || lines[line].heldBytes < bytesMax / Self.parts
        else { return nil }
        claims[first]?.isGranted = true
        lines[line].heldBytes += byteCount
        return lines[line].waiting.removeFirst()
    }
}
