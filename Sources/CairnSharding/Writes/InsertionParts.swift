import CairnProtocol

/// Under which parts of a numbered write the groups remember its insertions.
///
/// A group writes a part's record anew with each share. It lists ranges of statements, and a group of a spread
/// collection gets few statements in a row: one record for 100,000 would outweigh their documents many times.
///
/// The part depends on a statement's number alone, since a retry may find the collection placed otherwise. What was
/// remembered under the first part before the level rose is found there, too.
enum InsertionParts {
    case one(Int32)
    case byNumber

    /// So many parts of other statements make one: a request has one part, and all groups are to get much of it.
    private static let joined: Int32 = 5

    func part(of statementID: Int32) -> Int32 {
        switch self {
        case .one(let part): part
        case .byNumber: max(0, statementID) / (Self.joined * GroupRequest.statementsOfPart) * Self.joined
        }
    }
}

extension Router {
    /// Short insertions are in the first part at every level, so they need not ask for it.
    func insertionParts(for statementIDs: [Int32]) async -> InsertionParts {
        guard InsertionParts.byNumber.part(of: statementIDs.max() ?? 0) > 0 else { return .one(0) }
        return await isAt(.insertionParts) ? .byNumber : .one(0)
    }
}
