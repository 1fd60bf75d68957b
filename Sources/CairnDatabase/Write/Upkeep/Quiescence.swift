import CairnBSON
import CairnProtocol

/// The collections in which no statement about many documents may begin for a while.
///
/// A copy must not take a collection's place in the middle of such a statement: nobody could say there which documents
/// it has changed. And while such statements follow each other, a copy cannot catch up with them. So before the end it
/// asks for quiet: those that have begun go on, and new ones wait in their routers, as if the collection were being
/// placed anew.
///
/// Quiet lives in the leader's memory. A new leader knows of none, and the copy asks again.
struct Quiescence {
    private static let millisecondsMax: UInt64 = 60_000

    /// By the monotonic clock.
    private var quietUntil: [CollectionID: UInt64] = [:]

    /// Begins the quiet, or with 0 ends it.
    mutating func keepQuiet(_ collection: CollectionID, milliseconds: UInt64, _ context: EvaluationContext) {
        let now = context.monotonicMilliseconds
        quietUntil = quietUntil.filter { $0.key != collection && $0.value > now }
        if milliseconds > 0 { quietUntil[collection] = now + min(milliseconds, Self.millisecondsMax) }
    }

    func isQuiet(_ collection: CollectionID, _ context: EvaluationContext) -> Bool {
        quietUntil[collection].map { context.monotonicMilliseconds < $0 } ?? false
    }
}

extension Evaluator {
    /// A statement that has not moved for so long was given up by its client, or ended with an error half way.
    private static let abandonedMilliseconds: UInt64 = 30_000

    /// Carries out ``GroupOperation/quiesce``.
    func quiesce(_ collection: CollectionID, _ asked: QuiesceBody, _ context: EvaluationContext) throws -> GroupReply {
        guard let milliseconds = asked.milliseconds else {
            throw QueryError(.badValue, "quiesce needs a number of milliseconds")
        }
        quiescence.keepQuiet(collection, milliseconds: milliseconds, context)
        return GroupReply(QuiesceReply(isQuiet: !isChangingMany(in: collection, context)))
    }

    /// Whether a statement about many documents of the collection has come a part of its way, and goes on.
    func isChangingMany(in collection: CollectionID, _ context: EvaluationContext) -> Bool {
        let now = ages.stamp(context)
        return sessions.all.contains { record in
            record.isUnderWay(in: collection) && record.milliseconds + Self.abandonedMilliseconds > now
        }
    }
}
