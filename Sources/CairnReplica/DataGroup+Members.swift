import CairnBSON
import CairnDatabase
import CairnQuery
import CairnRaft

extension DataGroup {
    /// Who takes part in the group, and how far its leader has come.
    func members(_ consensus: any GroupConsensus) -> GroupReply {
        func list(_ nodes: [NodeID]) -> Value { .array(BSONArray(nodes.map { .int64(Int64($0.rawValue)) })) }
        let configuration = consensus.configuration(of: group)
        return GroupReply(body: [
            "nodes": list(configuration?.members ?? []), "voters": list(configuration?.voters ?? []),
            "rules": nodesShareRules ? .text(Collation.rulesVersion) : .null,
            "applied": .int64(Int64(clamping: appliedIndex.rawValue)),
        ])
    }
}
