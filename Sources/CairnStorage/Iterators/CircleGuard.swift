/// Notices a walk that goes in a circle, as one may in a table whose keys are out of order.
///
/// Steps alone come to an end, so every circle has a search in it, and comes back to the key of that search. It is
/// enough to watch the searches, and steps cost nothing.
struct CircleGuard {
    /// A sound walk searches for one key a few times: for the version that it sees, past the others, and again if a
    /// writer has inserted keys between a search and the step that follows it.
    private static let setbacksMax = 1_000

    private var furthest: [UInt8] = []
    /// Searches since the one for `furthest`; nil before the first.
    private var setbacks: Int?

    /// False once too many searches in a row have not got beyond an earlier one. For one direction only.
    mutating func admitsSearch(for key: BorrowedBytes, forward: Bool) -> Bool {
        let order = furthest.withBorrowedBytes { key.compare($0) }
        if let count = setbacks, forward ? order <= 0 : order >= 0 {
            setbacks = count + 1
            return count < Self.setbacksMax
        }
        furthest.removeAll(keepingCapacity: true)
        unsafe furthest.append(contentsOf: key.buffer)
        setbacks = 0
        return true
    }
}
