import CairnBSON

/// One statement of an `update` or `delete` command.
struct WriteStatement: Sendable {
    /// Its place in the command.
    var index: Int
    /// Its number in the session.
    var id: Int32
    /// As the groups take it: `{q, u, …}` or `{q, limit, …}`.
    var document: Document
    var filter: Document
    /// Whether it concerns all matching documents.
    var isMulti: Bool
    var isUpsert: Bool
    /// As the statement gives it.
    var collation: Document?

    /// Under which part of the numbered write it is remembered.
    var part: Int32 { id / GroupRequest.statementsOfPart }

    /// The statement with another filter, as a group is to carry it out.
    func document(filter: Document, upsert: Bool) -> Document {
        var document = document
        document.set("q", .document(filter))
        if isUpsert != upsert { document.set("upsert", .bool(upsert)) }
        return document
    }
}

/// What a command's statements came to.
struct WriteOutcome {
    var matched: Int64 = 0
    var modified: Int64 = 0
    var upserted: [(index: Int, id: Value)] = []
    var errors: [(index: Int, error: Document)] = []
    /// What each statement matched and modified, by its place in the command; only when that is wanted.
    var each: [Int: (matched: Int64, modified: Int64)] = [:]
}
