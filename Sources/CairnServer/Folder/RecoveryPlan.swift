import CairnBSON
import CairnBase
import CairnProtocol
import CairnRaft

/// What becomes of each group when some nodes go on without the others.
///
/// It follows from the survivors' reports alone, so every survivor comes to the same plan on its own machine.
package struct RecoveryPlan: Sendable {
    /// What becomes of one group.
    package enum Fate: Hashable, Sendable {
        /// The survivors can elect a leader by Raft's own rules, so nothing that was acknowledged is lost.
        case keepsMajority
        /// The survivor whose log goes furthest becomes the only voter.
        case goesOn(from: NodeID, last: LogPosition)
        /// No survivor has anything of it.
        case beginsEmpty(on: NodeID)
        /// It cannot go on, for this reason, and so there is no recovery.
        case stuck(String)
    }

    package struct Group: Sendable {
        package let id: GroupID
        package let fate: Fate
        /// The survivors that have a whole copy.
        package let holders: [NodeID]
        /// Later than any that a survivor has heard of: the term in which a new only voter is named.
        let term: Term

        /// The survivor that becomes the only voter; nil when none does.
        var soleVoter: NodeID? {
            switch fate {
            case .goesOn(let node, _), .beginsEmpty(let node): node
            case .keepsMajority, .stuck: nil
            }
        }
    }

    package let cluster: String
    package let survivors: [NodeID]
    /// The nodes that are given up.
    package let lost: [NodeID]
    /// Every group of the cluster, in ascending order.
    package let groups: [Group]
    /// What the survivors go on with.
    let layout: ClusterLayout
    /// The life that they begin. It is made of all that the plan decides, so survivors that went by different plans do
    /// not take each other for peers.
    let life: ClusterLife

    /// - Parameter reports: one of each survivor, at least one.
    /// - Throws: ``ConfigurationError`` when they are not of one life of one cluster.
    init(_ reports: [SurvivorReport]) throws(ConfigurationError) {
        let reports = reports.sorted { $0.node < $1.node }
        let first = reports[0]
        if let other = reports.first(where: { $0.link != first.link }) {
            throw ConfigurationError(
                key: "--survivors",
                problem:
                    "node \(first.node.rawValue) belongs to '\(first.link.text)', and node \(other.node.rawValue) to "
                    + "'\(other.link.text)': another cluster, or another life of it",
                fix: "begin with an empty folder for the reports, and leave out nodes that were given up before")
        }
        let newest = reports.map(\.layout).max { $0.version < $1.version } ?? first.layout
        let survivors = reports.map(\.node)
        guard let layout = newest.recovered(on: Set(survivors)) else {
            let removed = survivors.filter { newest.node($0) == nil }.map { "\($0.rawValue)" }
            throw ConfigurationError(
                key: "node.data", problem: "node \(removed.joined(separator: ", ")) was removed from the cluster",
                fix: "recover the other survivors without it")
        }
        let groups = layout.groups.map { group in
            Group(
                id: group.id, fate: Self.fate(of: group, reports),
                holders: reports.filter { $0[group.id].isCopy }.map(\.node),
                term: (reports.map { $0[group.id].term }.max() ?? .zero).next)
        }
        var decided: [UInt64] = [newest.version]
        for report in reports { decided += [report.node.rawValue, report.mark] }
        for group in groups {
            if let node = group.soleVoter {
                decided += [UInt64(group.id.rawValue), node.rawValue, group.term.rawValue]
            }
        }
        cluster = first.link.cluster
        self.survivors = survivors
        lost = newest.nodes.map(\.id).filter { !survivors.contains($0) }
        self.groups = groups
        self.layout = layout
        life = first.link.life.next(mark: XXH64.hash(Array(decided.map { "\($0) " }.joined().utf8)))
    }

    /// Whether no node is lost and every group can elect a leader.
    package var isNeedless: Bool { lost.isEmpty && groups.allSatisfy { $0.fate == .keepsMajority } }

    private static func fate(of description: GroupDescription, _ reports: [SurvivorReport]) -> Fate {
        let group = description.id
        let holders = reports.filter { $0[group].isCopy }
        let canElect = holders.contains { candidate in
            let replica = candidate[group]
            let voters = Set(holders.filter { $0[group].votingPosition <= replica.last }.map(\.node))
            return voters.contains(candidate.node) && replica.configuration.isVoter(candidate.node)
                && replica.configuration.isQuorum(voters)
        }
        if canElect { return .keepsMajority }
        // As in an election: the latest log has every entry that another survivor knows to be committed.
        if let best = holders.max(by: { $0[group].last < $1[group].last }) {
            return .goesOn(from: best.node, last: best[group].last)
        }
        for report in reports {
            guard let problem = report[group].problem else { continue }
            let way =
                group == .meta ? "" : "; to do without it, move groups/\(group.rawValue) out of that node's folder"
            return .stuck("on node \(report.node.rawValue) \(problem)\(way)")
        }
        return group == .meta
            ? .stuck("no survivor has the meta group, and without it no collection can be found")
            : .beginsEmpty(on: description.preferredLeader)
    }
}
