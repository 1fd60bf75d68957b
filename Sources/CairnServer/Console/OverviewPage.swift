import CairnBSON
import CairnBase
import CairnFiles
import CairnProtocol
import CairnSecurity
import CairnTransfer
import Foundation

/// The console's first page.
struct OverviewPage {
    private static let rowsMax = 200

    let viewer: Viewer

    func render() async -> ConsolePage {
        let layout = viewer.shared.layout
        async let databases = viewer.mayBrowse ? databases() : nil
        let answers = await NodeOverview.ask(layout.nodes.map(\.id), Document(), from: viewer.loops)
        let health = ClusterHealth(
            layout: layout,
            members: zip(layout.nodes, answers).map { node, answer in
                .init(
                    node: node, answers: answer != nil,
                    overview: answer.flatMap { try? BSONDecoder().decode(NodeOverview.self, from: $0) })
            })
        var context: [String: Any] = ["isLive": true, "mayBrowse": viewer.mayBrowse]
        switch await databases {
        case .success(let listed)?:
            context["databases"] = listed.prefix(Self.rowsMax).map { database -> [String: Any] in
                let name = database["name"]?.stringValue ?? ""
                return [
                    "name": name, "link": ConsolePage.link("/database", ["db": name]),
                    "size": ConsolePage.size(database["sizeOnDisk"]),
                ]
            }
            if listed.count > Self.rowsMax { context["moreDatabases"] = listed.count - Self.rowsMax }
        case .failure(let error)?: context["databasesFailure"] = error.message
        case nil: break
        }
        if viewer.mayMonitor { context["cluster"] = cluster(health) }
        if viewer.may(.inprog) { context["operations"] = operations(health) }
        let own = viewer.shared.configuration.node.rawValue
        return ConsolePage(.overview, title: "node \(own) of \(layout.nodes.count)", context)
    }

    private func databases() async -> Result<[Document], QueryError> {
        do throws(QueryError) {
            let reply = try await viewer.run(["listDatabases": 1], in: "admin", milliseconds: 1_500)
            return .success(reply["databases"]?.asArray?.compactMap(\.asDocument) ?? [])
        } catch { return .failure(error) }
    }

    private func cluster(_ health: ClusterHealth) -> [String: Any] {
        let findings = health.findings
        let activity = ActivityHistory.merged(health.members.flatMap { $0.overview?.activity ?? [] })
        let now = Int(Date().timeIntervalSince1970) / ActivityHistory.intervalSeconds
        let minutes = Plot.minutes(forUptime: health.members.compactMap { $0.overview?.uptimeSeconds }.max() ?? 0)
        var context: [String: Any] = [
            "minutes": minutes, "halfTime": minutes / 2,
            "findings": findings.prefix(20).map {
                ["level": $0.isGrave ? "bad" : "warn", "problem": $0.problem, "advice": $0.advice]
            },
            "nodeCount": InspectionText.count(health.members.count, "node"),
            "nodes": health.members.map { node($0, in: health) },
            "plots": Plot.all(of: activity, minutes: minutes, now: now).map(\.context),
            "groups": health.layout.groups.prefix(Self.rowsMax).map { group($0.id, in: health) },
            "groupCount": health.layout.groups.count,
        ]
        if let backup = health.backup {
            context["backup"] =
                [
                    "summary": backup.summary.prefix(1).uppercased() + backup.summary.dropFirst(),
                    "isScheduled": backup.destination != nil, "destination": backup.destination ?? "",
                ] as [String: Any]
        }
        return context
    }

    private func node(_ member: ClusterHealth.Member, in health: ClusterHealth) -> [String: Any] {
        let (node, overview) = (member.node, member.overview)
        let (state, level) =
            !member.answers
            ? (node.isAwaited ? "awaited" : "no answer", "bad")
            : overview?.isDiskFull == true
                ? ("read-only", "bad") : node.state == .draining ? ("draining", "warn") : ("up", "good")
        return [
            "id": node.id.rawValue, "address": node.clientAddress, "state": state, "level": level,
            "leads": health.layout.groups.count { health.leader(of: $0.id) == node.id },
            "connections": overview.map { ConsolePage.number($0.connections) } ?? "–",
            "memory": ConsolePage.size(overview.map { Value($0.residentBytes) }),
            "free": ConsolePage.size(overview?.freeBytes.map { Value($0) }),
            "uptime": overview.map { BackupStatus.text($0.uptimeSeconds) } ?? "–", "version": overview?.version ?? "–",
        ]
    }

    private func group(_ id: GroupID, in health: ClusterHealth) -> [String: Any] {
        let (replicas, leader) = (health.replicas(of: id), health.leader(of: id))
        let committed = replicas.map(\.replica.committed).max() ?? 0
        return [
            "name": id == .meta ? "0 (meta)" : "\(id.rawValue)",
            "leader": leader.map { "node \($0.rawValue)" } ?? "none",
            "replicas": replicas.map { "\($0.node.rawValue)" }.joined(separator: ", "),
            "term": replicas.map(\.replica.term).max() ?? 0, "committed": ConsolePage.number(committed),
            "lag": ConsolePage.number(max(0, committed - (replicas.map(\.replica.applied).min() ?? 0))),
            "log": ConsolePage.size(replicas.map(\.replica.logBytes).max().map { Value($0) }),
        ]
    }

    private func operations(_ health: ClusterHealth) -> [String: Any] {
        typealias Operation = NodeOverview.Operation
        func rows(_ list: KeyPath<NodeOverview, [Operation]>, by rank: (Operation) -> Int64) -> [[String: Any]] {
            let all: [(node: NodeID, operation: Operation)] = health.members.flatMap { member in
                (member.overview?[keyPath: list] ?? []).map { (member.node.id, $0) }
            }
            return all.sorted { rank($0.operation) > rank($1.operation) }.prefix(NodeOverview.operationsMax).map(row)
        }
        let (running, slow) = (rows(\.running) { Int64($0.milliseconds) }, rows(\.slow) { $0.endedAt ?? 0 })
        return [
            "running": running, "hasRunning": !running.isEmpty, "slow": slow, "hasSlow": !slow.isEmpty,
            "mayEnd": viewer.may(.killop),
        ]
    }

    private func row(at node: NodeID, of operation: NodeOverview.Operation) -> [String: Any] {
        var row: [String: Any] = [
            "node": node.rawValue, "time": "\(ConsolePage.number(operation.milliseconds)) ms",
            "namespace": operation.namespace, "command": operation.command, "client": operation.client,
        ]
        (row["number"], row["plan"]) = (operation.number, operation.plan)
        row["ended"] = operation.endedAt.map { String(timeText($0).dropFirst(11).prefix(8)) }
        return row
    }
}
