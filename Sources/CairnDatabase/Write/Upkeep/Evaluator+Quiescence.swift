import CairnBSON
import CairnQuery

// A copy must not take a collection's place in the middle of a statement about many documents: nobody could say there which of them it
// has changed. And while such statements follow each other, a copy cannot catch up with them. So before the end it asks for quiet: those
// that have begun go on, and new ones wait in their routers, as if the collection were being placed anew.
//
// Quiet lives in the leader's memory. A new leader knows of none, and the copy asks again.
extension Evaluator {
    /// A statement that has not moved for so long was given up by its client, or ended with an error half way.
    private static let abandonedMilliseconds: UInt64 = 30_000
    private static let quietMillisecondsMax: UInt64 = 60_000

    /// Lets statements about many documents of a collection come to their end, and none begin for a while.
    func quiesce(
        _ request: GroupRequest, _ collection: CollectionState, _ context: EvaluationContext
    ) throws -> GroupReply {
        guard let milliseconds = QuiesceBody(request.body).milliseconds else {
            throw QueryError(.badValue, "quiesce needs a number of milliseconds")
        }
        let now = context.monotonicMilliseconds
        quietUntil = quietUntil.filter { $0.key != collection.id && $0.value > now }
        if milliseconds > 0 {
            quietUntil[collection.id] = now + min(milliseconds, Self.quietMillisecondsMax)
        }
        return GroupReply(QuiesceReply(isQuiet: !isChangingMany(in: collection.id, context)))
    }

    /// Whether a statement about many documents of the collection has come a part of its way, and goes on.
    func isChangingMany(in collection: CollectionID, _ context: EvaluationContext) -> Bool {
        let now = ages.stamp(context)
        return sessions.all.contains { record in
            record.isUnderWay(in: collection) && record.milliseconds + Self.abandonedMilliseconds > now
        }
    }

    /// - Throws: ``GroupFailure/staleEpoch(current:)`` when the request would begin a statement about many documents where there is
    ///   to be quiet.
    func requireNoQuiet(
        for request: GroupRequest, _ run: StatementRun, in collection: CollectionState, _ context: EvaluationContext
    ) throws {
        guard let end = quietUntil[collection.id], context.monotonicMilliseconds < end else { return }
        guard request.documents.contains(where: request.isAboutMany),
            request.documents.indices.allSatisfy({ run.earlierResult($0) == nil })
        else { return }
        throw GroupFailure.staleEpoch(current: collection.epoch)
    }
}
