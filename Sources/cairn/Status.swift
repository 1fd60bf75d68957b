import ArgumentParser
import CairnBSON
import CairnClient
import CairnServer
import NIOPosix

/// `cairn status`: the nodes, the groups, who leads them, and who lags.
struct Status: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Show the nodes, the groups, their leaders and their lag.",
        discussion: "The exit code is 0 when every node answers and every group has a leader, otherwise 1.")

    @Argument(help: ArgumentHelp("Any node of the cluster.", valueName: "address"))
    var address = "127.0.0.1:27017"

    @Option(
        help: ArgumentHelp(
            "Wait up to this long until every group has a leader and no node lags.", valueName: "seconds"))
    var wait = 0

    func run() async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let deadline = ContinuousClock.now + .seconds(wait)
        var lastLine: String?
        var earlier: ClusterStatus?
        while true {
            let fetched: Result<ClusterStatus, ClientError>
            do throws(ClientError) {
                fetched = .success(try await ClusterStatus.fetch(from: try .given(address), on: group.next()))
            } catch {
                fetched = .failure(error)
            }
            let isLate = ContinuousClock.now >= deadline
            switch fetched {
            case .success(let status):
                let leaderless = status.leaderlessGroups.count
                let behind = wait > 0 ? status.nodesCatchingUp(since: earlier) : []
                let isSettled = leaderless == 0 && behind.isEmpty
                if isSettled || isLate {
                    print(status.text)
                    if let warning = status.warningOfFewCopies(address: ConnectionString.redacted(address)) {
                        print("\n\(warning)")
                    }
                    if let backup = status.backup {
                        print(([backup.summary] + backup.problems.map { "warning: \($0)" }).joined(separator: "\n"))
                    }
                    if let transactions = status.textOfTransactions { print("\n\(transactions)") }
                    for node in status.nodes {
                        for warning in node.reply?["warnings"]?.asArray ?? [] {
                            print("warning: node \(node.id): \(warning.stringValue ?? "")")
                        }
                    }
                    throw ExitCode(isSettled && (wait > 0 || status.silentNodes.isEmpty) ? 0 : 1)
                }
                let line =
                    leaderless > 0
                    ? "\(status.groupCount - leaderless) of \(status.groupCount) groups have a leader"
                    : "catching up: node \(behind.map(String.init).joined(separator: ", "))"
                if line != lastLine { print(line) }
                lastLine = line
                earlier = leaderless == 0 ? status : nil
            case .failure(let error):
                // To wait mends no password.
                if isLate || error.code == .server {
                    print("cairn status: \(error)")
                    throw ExitCode(1)
                }
            }
            try await Task.sleep(for: .milliseconds(200))
        }
    }
}

extension Document {
    /// One word for the state of the node that sent this reply.
    fileprivate var stateOfNode: String {
        let space = self["space"]?.asDocument
        guard let state = space?["state"]?.stringValue, state != "ample" else { return "up" }
        return "read-only: \((space?["freeBytes"]?.int64Exactly ?? 0) >> 20) MiB free"
    }
}

extension ClusterStatus {
    /// The cluster's level, and the nodes that keep it from rising. A node that names none is at the first.
    private var levelText: String {
        let said = nodes.compactMap { node in
            node.reply.map {
                (id: node.id, level: $0["level"]?.intExactly ?? 1, newest: $0["newestLevel"]?.intExactly ?? 1)
            }
        }
        let level = said.map(\.level).max() ?? 1
        let newest = said.map(\.newest).max() ?? 1
        let older = said.filter { $0.newest < newest }.map { "\($0.id)" }.joined(separator: ", ")
        guard !older.isEmpty else { return "cluster level \(level)" }
        return "cluster level \(level); level \(newest) is not known to node \(older)"
    }

    /// What the node says that has heard of the newest backup.
    fileprivate var backup: BackupStatus? {
        nodes.compactMap { $0.reply?["backup"]?.asDocument }.compactMap {
            try? BSONDecoder().decode(BackupStatus.self, from: $0)
        }
        .min { $0.backupAge ?? .max < $1.backupAge ?? .max }
    }

    /// The transactions that others wait for, or that are older than a second; nil when there are none.
    fileprivate var textOfTransactions: String? {
        let all: [Value] = nodes.flatMap { Array($0.reply?["transactions"]?.asArray ?? []) }
        let held = all.compactMap(\.asDocument).filter { (one: Document) in
            let milliseconds: Int64 = one["millis"]?.int64Exactly ?? .max
            return milliseconds > 1_000 || one["waiting"]?.isTruthy == true
        }
        guard !held.isEmpty else { return nil }
        var table = Table(
            ["transaction", "group", "state", "ms", "locks", "waiting", "in", "who waits"], numbers: [1, 3, 4, 5])
        for one in held.prefix(20) {
            func cell(_ name: String) -> String {
                one[name]?.stringValue ?? one[name]?.int64Exactly?.description ?? "-"
            }
            func list(_ name: String) -> String {
                one[name]?.asArray?.compactMap(\.stringValue).joined(separator: ", ") ?? ""
            }
            table.add(
                ["id", "group", "state", "millis", "locks", "waiting"].map(cell) + ["namespaces", "waiters"].map(list))
        }
        return table.text
    }

    /// Two tables, of the nodes and of the groups, and the level.
    var text: String {
        var nodeTable = Table(
            ["node", "client", "state", "memory", "connections", "leads", "uptime"], numbers: [0, 3, 4, 5, 6])
        for node in nodes {
            let leads = groups.count { $0.leader == node.id }
            guard let reply = node.reply else {
                nodeTable.add(["\(node.id)", node.address, "no answer", "-", "-", "\(leads)", "-"])
                continue
            }
            nodeTable.add([
                "\(node.id)", node.address, reply.stateOfNode,
                "\((reply["residentBytes"]?.int64Exactly ?? 0) >> 20) MiB",
                "\(reply["connections"]?.int64Exactly ?? 0)", "\(leads)",
                "\((reply["uptimeMillis"]?.int64Exactly ?? 0) / 1000) s",
            ])
        }
        let ids = nodes.map(\.id)
        var groupTable = Table(
            ["group", "leader", "term", "committed", "log"] + ids.map { "lag of \($0)" },
            numbers: Set(2..<(5 + ids.count)))
        for group in groups {
            groupTable.add(
                [
                    group.id == 0 ? "0 (meta)" : "\(group.id)", group.leader.map { "node \($0)" } ?? "none",
                    "\(group.term)", "\(group.commitIndex)", "\(group.logBytes / 1024) KiB",
                ] + ids.map { id in group.lag[id].map(String.init) ?? "-" })
        }
        let failures = groups.flatMap { group in group.failures.map { "group \(group.id), \($0)" } }
        return ([nodeTable.text, "", groupTable.text, "", levelText] + (failures.isEmpty ? [] : [""] + failures))
            .joined(
                separator: "\n")
    }
}
