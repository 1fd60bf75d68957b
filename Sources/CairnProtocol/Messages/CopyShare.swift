import CairnBSON
import CairnQuery

/// What one request of a collection's copy is about; see ``GroupOperation/changes`` and ``GroupOperation/adopt``.
public enum CopyShare: String, Sendable {
    /// The documents as they are.
    case documents
    /// The keys of what was written or deleted, as `{k: binary}`: slot and encoded `_id`.
    case keys
    /// What sessions did last, as `{k: binary, r: binary}`: the session and its record.
    case sessions

    /// - Throws: code 2 when the request does not say.
    package init(of request: GroupRequest) throws(QueryError) {
        guard let share = request.body["share"]?.stringValue.flatMap(CopyShare.init(rawValue:)) else {
            throw QueryError(.badValue, "\(request.operation) needs a share: documents, keys or sessions")
        }
        self = share
    }
}
