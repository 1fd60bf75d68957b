import CairnBase
import CairnRaft
import CairnReplication
import CairnRouter

extension Node {
    /// Why another node should not be stopped yet; nil when this one can stand in for it.
    func reasonNotReady() async -> String? {
        if let explanation = shared.standing.explanation ?? shared.clock.refusal { return explanation }
        if let space = await replicas.space(), space.state != .ample {
            return "the disk is full: \(space.freeBytes >> 20) MiB are free, and the node takes "
                + (space.state == .low ? "only deletes and drops" : "no writes")
        }
        // A group that hands its lead over has no leader for a moment, and a replica that keeps up hears of a commit
        // with the next heartbeat. Neither is a reason to take the node out of service.
        let deadline = ContinuousClock.now + .milliseconds(shared.configuration.electionTimeoutMilliseconds * 3 / 4)
        var wanted: [GroupID: UInt64] = [:]
        while let reason = await reasonReplicasLag(behind: &wanted) {
            guard ContinuousClock.now < deadline, !Task.isCancelled else { return reason }
            try? await Task.sleep(for: .milliseconds(shared.configuration.heartbeatMilliseconds / 4))
        }
        return nil
    }

    /// - Parameter wanted: what each leader had applied when it first answered. It stays, so that a node under load is
    ///   not asked for ever more.
    private func reasonReplicasLag(behind wanted: inout [GroupID: UInt64]) async -> String? {
        func list(_ groups: [GroupID]) -> String { groups.map { "\($0.rawValue)" }.joined(separator: ", ") }
        let leaderless = await replicas.statuses().filter { if case .follower(nil) = $0.role { true } else { false } }
        guard leaderless.isEmpty else {
            let causes = leaderless.compactMap(\.failure).map { "; \($0)" }
            return "groups without a leader: \(list(leaderless.map(\.group)))" + causes.joined()
        }
        let (layout, node) = (shared.layout, shared.configuration.node)
        guard layout.node(node)?.isAwaited != true else { return "joining the cluster" }
        let own = layout.groups.filter { $0.voters.contains(node) }.map(\.id)
        let unasked = own.filter { wanted[$0] == nil }
        let answers = await loops[0].perform {
            await $0.router.layouts.appliedIndexes(of: unasked, deadline: $0.clock.nanoseconds + 500_000_000)
        }
        wanted.merge(answers) { first, _ in first }
        let done = await replicas.statuses().filter { status in
            status.voters.contains(node) && wanted[status.group].map { status.appliedIndex.rawValue >= $0 } ?? false
        }
        let behind = Set(own).subtracting(done.map(\.group)).sorted()
        return behind.isEmpty ? nil : "groups that are catching up: \(list(behind))"
    }
}
