import CairnBase
import CairnRaft
import CairnReplication
import CairnRouter

extension Node {
    /// Why another node should not be stopped yet; nil when this one can stand in for it.
    func reasonNotReady() async -> String? {
        func list(_ groups: [GroupID]) -> String { groups.map { "\($0.rawValue)" }.joined(separator: ", ") }
        if let explanation = shared.standing.explanation ?? shared.clock.refusal { return explanation }
        if let space = await replicas.space(), space.state != .ample {
            return "the disk is full: \(space.freeBytes >> 20) MiB are free, and the node takes "
                + (space.state == .low ? "only deletes and drops" : "no writes")
        }
        let leaderless = await replicas.statuses().filter { if case .follower(nil) = $0.role { true } else { false } }
        guard leaderless.isEmpty else {
            let causes = leaderless.compactMap(\.failure).map { "; \($0)" }
            return "groups without a leader: \(list(leaderless.map(\.group)))" + causes.joined()
        }
        let (layout, node) = (shared.layout, shared.configuration.node)
        guard layout.node(node)?.isAwaited != true else { return "joining the cluster" }
        var behind = layout.groups.filter { $0.voters.contains(node) }.map(\.id)
        let wanted = await loops[0].perform { [behind] in
            await $0.router.layouts.appliedIndexes(of: behind, deadline: $0.clock.nanoseconds + 500_000_000)
        }
        // A replica that keeps up hears of a commit with the next heartbeat.
        for _ in 0..<10 {
            let done = await replicas.statuses().filter { status in
                status.voters.contains(node) && wanted[status.group].map { status.appliedIndex.rawValue >= $0 } ?? false
            }
            behind = Set(behind).subtracting(done.map(\.group)).sorted()
            if behind.isEmpty { return nil }
            try? await Task.sleep(for: .milliseconds(shared.configuration.heartbeatMilliseconds / 4))
        }
        return "groups that are catching up: \(list(behind))"
    }
}
