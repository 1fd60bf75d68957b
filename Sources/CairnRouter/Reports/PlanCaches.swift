import CairnBSON
import CairnProtocol

/// What the replicas of a collection remember of plans: `$planCacheStats` and the commands that are about it.
///
/// Besides the leaders those count that read several groups together (``JointReader``).
extension Reports {
    /// `planCacheClear`: all shapes are forgotten, those too that the command does not name.
    func clearPlanCaches(_ command: ClientCommand) async throws(QueryError) -> Document {
        let namespace = try command.namespace()
        let context = command.context
        if let descriptor = try await catalog.collection(namespace, fresh: true, context) {
            _ = try await statistics(of: descriptor, about: .forgetPlans, context)
            _ = await statisticsOfFollowers(of: descriptor, about: .forgetPlans, context)
        }
        return ["ok": 1.0]
    }

    /// `planCacheListFilters`: there are none, because `hint` does what they would.
    func planFilters(_ command: ClientCommand) throws(QueryError) -> Document {
        _ = try command.namespace()
        return ["filters": [], "ok": 1.0]
    }

    /// `$planCacheStats`: for each replica that has any the shapes that it remembers.
    func rememberedPlans(of namespace: Namespace, _ context: CommandContext) async throws(QueryError) -> [Document] {
        guard let descriptor = try await catalog.collection(namespace, fresh: true, context) else { return [] }
        let answers =
            try await statistics(of: descriptor, about: .plans, context)
            + statisticsOfFollowers(of: descriptor, about: .plans, context)
        var documents: [Document] = []
        for (shard, host, body) in answers {
            for plan in PlansReply(body).plans {
                documents.append(plan.appending("host", host).appending("shard", shard))
            }
        }
        return documents
    }
}
