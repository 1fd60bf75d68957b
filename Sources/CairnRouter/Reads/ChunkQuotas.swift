import CairnProtocol

// The first documents in an order are distributed over the chunks by their hashes, about evenly. So a sorted query with
// a limit first asks each chunk for a quota, little more than an even part of skip + limit. Only when the quotas do not
// suffice is each chunk asked for all of skip + limit.

extension FindBody {
    /// Beyond this the groups' answers come in batches.
    private static let neededMax = 1_000

    /// How many documents each of several groups is asked for first; nil when that would not save much.
    ///
    /// An even part, and two and a half times the deviation that chance makes of it: one query in fifty has to ask
    /// again.
    func quota(of groups: Int) -> Int? {
        guard limit > 0, limit <= Self.neededMax, skip <= Self.neededMax - limit, batchSize != 0 else { return nil }
        let needed = skip + limit
        let even = Double(needed) / Double(groups)
        let quota = Int((even + 2.5 * even.squareRoot()).rounded(.up)) + 1
        return quota * 3 < needed * 2 ? quota : nil
    }
}

extension [CursorStream] {
    /// Whether the first `needed` documents of all groups are among these, of which each group gave `quota` at most.
    ///
    /// A group that gave fewer has no more. One that filled its quota may have more, which come after its last: so by
    /// then as many as are needed must have come.
    func suffice(for needed: Int, quota: Int) -> Bool {
        allSatisfy { stream in
            guard stream.isExhausted else { return false }
            guard stream.keys.count == quota, let last = stream.keys.last else { return true }
            var before = quota
            for other in self where other.group != stream.group {
                // Those behind one that comes later come later still, whatever their own keys are.
                before += other.keys.prefix { $0.lexicographicallyPrecedes(last) }.count
            }
            return before >= needed
        }
    }
}
