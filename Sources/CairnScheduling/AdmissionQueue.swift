import DequeModule

/// Admission control by memory: decides which long requests may hold their bytes at a time.
///
/// A request reserves all its bytes at once: requests that were each read in part could use up the budget, and none
/// would ever end. Requests of about the same length wait in one line, in order of arrival. A line that holds less than
/// its guaranteed part goes on even when the budget is used up, so a few megabytes do not wait for a queue of the
/// longest requests, and no line starves.
///
/// - Invariant: ``heldBytes`` is at most `bytesMax`, plus a guaranteed part and one request for each line.
package struct AdmissionQueue<Claimant: Hashable> {
    private struct Claim {
        let byteCount: Int
        var isGranted = false

        var line: Int { AdmissionQueue.lengths.count { $0 < byteCount } }
    }

    private struct Line {
        var waiting: Deque<Claimant> = []
        var heldBytes = 0
    }

    /// The longest requests of all lines but the last.
    static var lengths: [Int] { [1 << 20, 8 << 20] }
    /// A line is guaranteed one such part of `bytesMax`.
    static var parts: Int { 16 }

    private let bytesMax: Int
    private var claims: [Claimant: Claim] = [:]
    private var lines = [Line](repeating: Line(), count: Self.lengths.count + 1)

    package init(bytesMax: Int) { self.bytesMax = bytesMax }

    package var heldBytes: Int { lines.reduce(0) { $0 + $1.heldBytes } }
    package var waitingCount: Int { lines.reduce(0) { $0 + $1.waiting.count } }

    /// Asks for a reservation. A claimant has one claim at a time.
    ///
    /// - Returns: whether it is granted now. Otherwise a later ``release(_:)`` names it.
    package mutating func claim(_ byteCount: Int, for claimant: Claimant) -> Bool {
        precondition(claims[claimant] == nil, "a claimant has two claims")
        let claim = Claim(byteCount: byteCount)
        claims[claimant] = claim
        lines[claim.line].waiting.append(claimant)
        return lines[claim.line].waiting.count == 1 && grantFirst(of: claim.line) != nil
    }

    /// Ends a claim, granted or not.
    ///
    /// - Returns: those whose claims are granted now.
    package mutating func release(_ claimant: Claimant) -> [Claimant] {
        guard let claim = claims.removeValue(forKey: claimant) else { return [] }
        if claim.isGranted {
            lines[claim.line].heldBytes -= claim.byteCount
        } else if let place = lines[claim.line].waiting.firstIndex(of: claimant) {
            lines[claim.line].waiting.remove(at: place)
        }
        var granted: [Claimant] = []
        for line in lines.indices {
            while let next = grantFirst(of: line) { granted.append(next) }
        }
        return granted
    }

    private mutating func grantFirst(of line: Int) -> Claimant? {
        guard let first = lines[line].waiting.first, let byteCount = claims[first]?.byteCount,
            heldBytes + byteCount <= bytesMax || lines[line].heldBytes < bytesMax / Self.parts
        else { return nil }
        claims[first]?.isGranted = true
        lines[line].heldBytes += byteCount
        return lines[line].waiting.removeFirst()
    }
}
