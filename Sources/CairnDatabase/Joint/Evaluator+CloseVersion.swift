import CairnBSON
import CairnProtocol
import CairnStorage

// How replicas that do not lead answer as if they did: the leader says up to where they have to have applied its log, and writes
// nothing at or below the version of the read any more. Raft's read index, with a version in the place of the index, so that what several
// groups have belongs to one moment.
extension Evaluator {
    /// The sender's clock may be ahead by so much. Further versions would have to follow it.
    private static let aheadMillisecondsMax: UInt64 = 1_000

    /// Carries out ``GroupOperation/closeVersion``.
    func closeVersion(_ request: GroupRequest, _ context: EvaluationContext) throws -> Evaluation {
        guard let version = request.readVersion else { throw QueryError(.badValue, "no version to close") }
        // What was acknowledged has been applied here, and a read must see it.
        guard engine.lastVersion <= version else {
            return Evaluation(.answer(.reply(GroupReply(ClosedVersionReply(newest: engine.lastVersion)))))
        }
        guard
            version <= clock.last
                || VersionClock.milliseconds(of: version) <= context.nowMilliseconds + Self.aheadMillisecondsMax
        else { throw GroupFailure.unavailable("version \(version) is too far ahead of this node's clock") }
        let (last, position) = try close(version, context)
        return Evaluation(
            .answer(.reply(GroupReply(ClosedVersionReply(last: last)))), restsOn: position)
    }
}
