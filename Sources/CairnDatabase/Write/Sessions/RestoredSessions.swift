import CairnBSON
import CairnProtocol

/// Takes over what sessions had done in the cluster that a backup is of.
///
/// Their results stay behind, since they are of other groups. So a client that repeats such a write is told that its
/// history is incomplete, and one that repeats a commit is told that it has succeeded.
enum RestoredSessions {
    static func execute(_ request: GroupRequest, _ write: WriteOperation) throws -> GroupReply {
        guard request.documents.count <= SessionMark.countMax else {
            throw QueryError(.badValue, "at most \(SessionMark.countMax) sessions are restored at a time")
        }
        let now = write.term.ages.stamp(write.context)
        for mark in request.documents.map(SessionMark.init) {
            guard let stamp = mark.stamp else { continue }
            let session = mark.isTransaction ? SessionID(lastCommitOf: stamp) : SessionID(stamp)
            let known = try write.term.sessionRecord(session, for: stamp, in: write.view)
            guard known.map({ $0.transactionNumber < stamp.transactionNumber }) ?? true else { continue }
            write.store(
                SessionRecord(transactionNumber: stamp.transactionNumber, milliseconds: now).expired(), of: session)
        }
        return GroupReply()
    }
}
