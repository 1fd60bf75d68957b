import CairnBSON
import CairnDatabase
import CairnProtocol
import CairnQuery
import CairnRaft

extension DataGroup {
    /// Who takes part in the group, and how far its leader has come.
    func members(_ consensus: any GroupConsensus) -> GroupReply {
        let configuration = consensus.configuration(of: group)
        return GroupReply(
            MembersReply(
                nodes: configuration?.members ?? [], voters: configuration?.voters ?? [],
                sharedRules: nodesShareRules ? Collation.rulesVersion : nil, appliedIndex: appliedIndex.rawValue))
    }
}
