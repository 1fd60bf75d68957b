import ArgumentParser
import CairnBase
import CairnRaft
import CairnServer

/// `cairn recover`: the last resort when groups have lost their majority for good.
struct Recover: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Go on with the surviving nodes when so many are lost for good that groups have no majority.",
        discussion: """
            A group whose majority is gone takes no writes, for good reason: whoever is left does not know what the others \
            had acknowledged. If their disks will never come back, this command makes the survivors the whole cluster. A \
            group that has its majority among them stays as it is. Each other one goes on from the survivor that has most of \
            it. Without --accept-data-loss the command only prints what would be lost.

              1. Stop every node that is left, and make sure that the lost ones do not start.
              2. Run this on each survivor with --survivors DIR. It adds a small report to DIR: take DIR along to the next.
              3. Run it on each survivor again, with the DIR that has all reports, and with --accept-data-loss.
              4. Start the survivors as before, and cairn node add others until there are enough copies.

            An only survivor needs no --survivors. Pass the same --config, --node and --data as to cairn serve. What the \
            survivors have stays, acknowledged or not; what only the others had is gone. The cluster begins a new life: a node \
            of the old one that comes back is turned away, and says so in its log.
            """)

    @Option(help: ArgumentHelp("The cluster's configuration.", valueName: "file"))
    var config: String?

    @Option(help: ArgumentHelp("Which of the configuration's nodes the survivor is.", valueName: "number"))
    var node: Int?

    @Option(help: ArgumentHelp("The survivor's data folder.", valueName: "dir"))
    var data: String

    @Option(
        help: ArgumentHelp("The folder for the reports of all survivors, where there are several.", valueName: "dir"))
    var survivors: String?

    @Flag(help: "Do it: give up what only the lost nodes have.")
    var acceptDataLoss = false

    @Flag(help: "Also give up whole groups, of which no survivor has a copy.")
    var acceptEmptyGroups = false

    func run() async throws {
        var flags = ["node.data": data]
        if let node { flags["node.id"] = "\(node)" }
        do {
            let configuration = try await ConfigurationLoader.load(file: config, flags: flags)
            try recover(try await NodeRecovery(configuration, survivors: survivors, addsReport: !acceptDataLoss))
        } catch let code as ExitCode {
            throw code
        } catch {
            print("cairn recover: \(error)")
            throw ExitCode(1)
        }
    }

    private func recover(_ recovery: NodeRecovery) throws {
        let (plan, node) = (recovery.plan, recovery.node.rawValue)
        guard !recovery.isDone else {
            return print("Node \(node) was recovered by these reports already. Another recovery needs an empty folder.")
        }
        print(plan.text)
        guard !plan.isNeedless else {
            return print("No node is lost and every group has its majority: there is nothing to recover.")
        }
        let others = "If other nodes have survived, run this on each of them with the same --survivors DIR."
        let isStuck = plan.groups.contains { if case .stuck = $0.fate { true } else { false } }
        let emptiesGroups = plan.groups.contains { if case .beginsEmpty = $0.fate { true } else { false } }
        guard acceptDataLoss else {
            print("Nothing was changed. \(others)")
            if isStuck, survivors == nil { throw ExitCode(1) }
            return print("To go on with these survivors, run the same command on each with --accept-data-loss.")
        }
        guard !isStuck, !emptiesGroups || acceptEmptyGroups else {
            print("Nothing was changed, because these survivors do not have every group. \(others)")
            if !isStuck { print("If there are none, --accept-empty-groups gives up all that those groups held.") }
            throw ExitCode(1)
        }
        try recovery.carryOut()
        print(
            plan.survivors.count == 1
                ? "Node \(node) is the cluster '\(plan.cluster)' now. Start it as before."
                : "Node \(node) is recovered. Once all survivors are (\(list(plan.survivors))), start them as before.")
        print("New nodes bring the copies back: cairn node add --data DIR --client HOST:PORT ADDRESS")
    }
}

private func list(_ nodes: [NodeID]) -> String {
    nodes.isEmpty ? "-" : nodes.map { "\($0.rawValue)" }.joined(separator: ", ")
}

extension RecoveryPlan {
    /// What there is, and what would be lost.
    fileprivate var text: String {
        var table = Table(["group", "copies on", "goes on", "what may be lost"], numbers: [0])
        for group in groups {
            let outcome: [String] =
                switch group.fate {
                case .keepsMajority: ["with its majority", "nothing"]
                case .goesOn(let node, let last):
                    ["from node \(node.rawValue)", "what the others acknowledged after entry \(last.index)"]
                case .beginsEmpty: ["empty", "EVERYTHING: no survivor has a copy"]
                case .stuck(let reason): ["-", "CANNOT BE RECOVERED: \(reason)"]
                }
            table.add([group.id == .meta ? "0 (meta)" : "\(group.id.rawValue)", list(group.holders)] + outcome)
        }
        return """
            Survivors of the cluster '\(cluster)': \(list(survivors)). The nodes \(list(lost)) would be given up.

            \(table.text)

            """
    }
}
