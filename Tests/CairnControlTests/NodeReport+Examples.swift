import CairnBase
import CairnProtocol
import CairnQuery

@testable import CairnControl

let second: UInt64 = 1_000_000_000

extension ClusterLayout {
    /// A cluster of that many founders.
    static func founded(nodes: UInt64, dataGroups: Int = 3) -> ClusterLayout {
        let nodes = (1...nodes).map {
            NodeDescription(id: NodeID($0), clientAddress: "n\($0):1", peerAddress: "n\($0):2", httpAddress: "n\($0):3")
        }
        return .spread(nodes: nodes, dataGroups: dataGroups, replicas: min(3, nodes.count))
    }
}

extension ClusterController {
    /// The controller of node 1.
    init(with change: (inout ControlSettings) -> Void = { _ in }) {
        var settings = ControlSettings(node: NodeID(1))
        change(&settings)
        self.init(settings)
    }

    /// The jobs that a tick starts.
    mutating func jobs(_ report: NodeReport, _ replicas: ReplicaReport = ReplicaReport()) -> [ControlJob] {
        tick(report, replicas).compactMap { if case .start(let job) = $0 { job } else { nil } }
    }
}

extension NodeReport {
    /// What node 1 reports at the newest level, while it leads the meta group.
    ///
    /// - Parameter heard: the second at which each peer, by its number, was last heard.
    init(at seconds: UInt64, _ layout: ClusterLayout = .founded(nodes: 4), heard: [UInt64: UInt64] = [:]) {
        let levels = ClusterLevel(node: NodeID(1), known: Level.known, level: Level.known.upperBound, release: "test")
        self.init(
            now: seconds * second, layout: layout, levels: levels, sharedIndexRules: Collation.rulesVersion,
            leadsMeta: true)
        for (peer, seconds) in heard { peers[NodeID(peer)] = PeerReport(lastHeard: seconds * second) }
    }
}
