import CairnProtocol

/// Which try of each numbered write may carry it out in this group.
///
/// A write that names no `_id` may find its document in any group. A client that hears nothing sends it again, perhaps
/// to another router, while the first try is still under way; then each could find a document in a group of its own,
/// and the write would happen twice. So every try asks all groups first whether the write was carried out, and claims
/// it with a number of its own. A group carries it out only for the try with the highest number that claimed it. Two
/// tries may ask the groups in any order between them: the lower one is told of the higher where it comes second, and
/// begins again; where it comes first, the higher one finds there either that it was carried out, or has put an end to
/// it.
///
/// Claims live in the leader's memory for its term: a new leader knows of none and refuses, and the try begins again.
/// It would also let a lower try have what a higher one had claimed with the former leader; so each try asks all groups
/// once more, beside its search, whether they are still in the term in which it claimed the write there. Then there was
/// a moment at which it had the write in all groups, and of two tries one had its moment first: the other finds what it
/// has done, or has put an end to it. A leader that was deposed without knowing can propose for an old claim, but
/// nothing of it commits that the new leader's log does not have, and that is part of the tip which the next try asks.
struct WriteClaims {
    struct Claim: Hashable {
        var transactionNumber: Int64
        var attempt: UInt64
    }

    private let countMax: Int
    private var claims: [SessionID: Claim] = [:]

    init(countMax: Int) { self.countMax = countMax }

    /// - Returns: the number of another try whose claim stands, because it is higher; nil when this one has it now.
    mutating func take(_ session: SessionID, _ claim: Claim) -> UInt64? {
        if let known = claims[session], known.transactionNumber == claim.transactionNumber,
            known.attempt > claim.attempt
        {
            return known.attempt
        }
        // To forget them is safe: their tries begin again.
        if claims.count >= countMax { claims.removeAll(keepingCapacity: true) }
        claims[session] = claim
        return nil
    }

    /// - Throws: ``GroupFailure/claimLost`` when another try may have been told that this one will not be carried out.
    func require(_ session: SessionID, _ claim: Claim) throws {
        guard claims[session] == claim else { throw GroupFailure.claimLost }
    }
}
