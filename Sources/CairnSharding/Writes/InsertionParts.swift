import CairnProtocol

/// Under which parts of a numbered write the groups remember its insertions.
///
/// A group writes a part's record anew with each share. It lists ranges of statements, and a group of a spread
/// collection gets few statements in a row: one record for 100,000 would outweigh their documents many times.
///
/// The part depends on a statement's number alone, since a retry may find the collection placed otherwise. Routers
/// hear of the level at different times, so a group looks under that part and under the first.
enum InsertionParts {
    case one(Int32)
    case byNumber

    func part(of statementID: Int32) -> Int32 {
        switch self {
        case .one(let part): part
        case .byNumber: GroupRequest.part(ofInsertion: statementID)
        }
    }
}

extension Router {
    /// Short insertions are in the first part at every level, so they need not ask for it.
    func insertionParts(for statementIDs: [Int32]) async -> InsertionParts {
        guard GroupRequest.part(ofInsertion: statementIDs.max() ?? 0) > 0 else { return .one(0) }
        return await isAt(.insertionParts) ? .byNumber : .one(0)
    }
}
