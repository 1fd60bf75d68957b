import CairnBase
import CairnProtocol

/// Decides, on the meta group's leader, which nodes are lost and which are back.
///
/// Silence counts only while this node has been the leader and has been running: only the leader pings, and a process
/// that was suspended has heard nobody, who may have been suspended with it.
struct FailureDetector {
    private let settings: ControlSettings
    /// Since when reviews have followed each other without a gap, and when the last one was.
    private var watch: (since: UInt64, latest: UInt64)?

    init(_ settings: ControlSettings) { self.settings = settings }

    /// A peer that was heard within this time is alive, and a longer time between two reviews is a gap.
    private var freshNanoseconds: UInt64 { settings.ticks(3) }

    func isAlive(_ node: NodeID, _ report: NodeReport) -> Bool {
        node == settings.node || report.peers[node]?.lastHeard.map { $0 + freshNanoseconds > report.now } ?? false
    }

    mutating func review(_ report: NodeReport) -> [LayoutChange] {
        guard report.leadsMeta else {
            watch = nil
            return []
        }
        let since = watch.flatMap { $0.latest + freshNanoseconds < report.now ? nil : $0.since } ?? report.now
        watch = (since, report.now)
        let limit = settings.lostAfterNanoseconds
        return report.layout.nodes.filter { $0.id != settings.node }.compactMap { node in
            let silentSince = max(report.peers[node.id]?.lastHeard ?? 0, since)
            return switch node.state {
            case .active where limit > 0 && silentSince + limit < report.now: .markLost(node.id)
            case .lost where isAlive(node.id, report): .activate(node.id)
            default: nil
            }
        }
    }
}
