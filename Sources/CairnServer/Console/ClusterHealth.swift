import CairnBase
import CairnFiles
import CairnProtocol

/// What the nodes' overviews say of the cluster as a whole.
struct ClusterHealth {
    struct Member {
        let node: NodeDescription
        let answers: Bool
        /// Nil for a node that is silent, or of an older release.
        let overview: NodeOverview?
    }

    /// What is wrong, and what to do.
    struct Finding: Equatable {
        let isGrave: Bool
        let problem: String
        let advice: String
    }

    let layout: ClusterLayout
    let members: [Member]

    /// That of the node which has heard of the newest backup.
    var backup: BackupStatus? {
        members.compactMap { $0.overview?.backup }.min { $0.backupAge ?? .max < $1.backupAge ?? .max }
    }

    func replicas(of group: GroupID) -> [(node: NodeID, replica: NodeOverview.Replica)] {
        members.compactMap { member in
            member.overview?.replicas.first { $0.group == Int(group.rawValue) }.map { (member.node.id, $0) }
        }
    }

    /// Of two that believe to lead, the one of the higher term does.
    func leader(of group: GroupID) -> NodeID? {
        replicas(of: group).filter(\.replica.leads).max { $0.replica.term < $1.replica.term }?.node
    }

    /// The gravest first; none when all is well.
    var findings: [Finding] {
        func list(_ numbers: [some BinaryInteger], _ noun: String) -> String {
            let some = numbers.prefix(8).map { "\($0)" }.joined(separator: ", ")
            return "\(noun)\(numbers.count == 1 ? "" : "s") \(some)\(numbers.count > 8 ? " and more" : "")"
        }
        var findings: [Finding] = []
        func find(grave: Bool = false, _ problem: String, _ advice: String) {
            findings.append(
                Finding(isGrave: grave, problem: problem.prefix(1).uppercased() + problem.dropFirst(), advice: advice))
        }
        let silent = members.filter { !$0.answers && !$0.node.isAwaited }.map(\.node.id.rawValue)
        // A node of an older release may lead without saying so here.
        let isKnown = members.allSatisfy { !$0.answers || $0.overview != nil }
        let leaderless = layout.groups.map(\.id).filter { isKnown && leader(of: $0) == nil }.map(\.rawValue)
        if !leaderless.isEmpty {
            find(
                grave: true, "no leader in \(list(leaderless, "group")), whose data cannot be used",
                silent.isEmpty
                    ? "An election takes a second or two. If it lasts, read the nodes' logs."
                    : "Start \(list(silent, "node")), or mend the network. After a loss, see the page Recovering."
            )
        } else if !silent.isEmpty {
            find(
                "no answer from \(list(silent, "node")); all data is served",
                "Start what is down, or mend the network. One that is gone for good goes with cairn node remove.")
        }
        for member in members {
            guard let overview = member.overview else { continue }
            let name = "node \(member.node.id.rawValue)"
            if overview.isDiskFull {
                let free = InspectionText.size(UInt64(overview.freeBytes ?? 0))
                find(
                    grave: true, "\(name) is read-only: its disk has \(free) free",
                    "Make room there, or delete documents.")
            }
            for replica in overview.replicas {
                guard let failure = replica.failure else { continue }
                find("\(name) has a damaged replica of group \(replica.group): \(failure)", "See the page Recovering.")
            }
            for warning in overview.warnings { find("\(name): \(warning)", "") }
        }
        for problem in backup?.problems ?? [] {
            find(problem, "Until that is mended, a loss of the cluster loses more.")
        }
        return findings.filter(\.isGrave) + findings.filter { !$0.isGrave }
    }
}
