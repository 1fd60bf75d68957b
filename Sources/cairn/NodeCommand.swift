import ArgumentParser
import CairnBSON
import CairnBase
import CairnClient
import CairnProtocol
import CairnRaft
import CairnRouter
import CairnServer

/// `cairn node`: nodes join and leave while clients write.
struct NodeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "node",
        abstract: "Add nodes to a running cluster, empty them, replace and remove them.",
        discussion: """
            A node that joins:     cairn node add --data DIR --client HOST:PORT ADDRESS, then cairn serve --data DIR
            A node that leaves:    cairn node drain N ADDRESS, then cairn node remove N ADDRESS, then stop it
            A disk that is new:    cairn node rejoin N --data DIR ADDRESS, then start the node as before
            A new address:         cairn node move N --data DIR --client HOST:PORT ADDRESS, then start it there
            A node that is gone:   its replicas are made anew elsewhere after cluster.rebuild-after-seconds, or at once by \
            cairn node drain N

            ADDRESS is any node of the cluster. Reads and writes go on meanwhile.
            """,
        subcommands: [
            List.self, Add.self, Rejoin.self, Move.self, Drain.self, Activate.self, Remove.self, Replace.self,
        ])

    /// `cairn node list`
    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Show the nodes: what they are to hold, and what they do.")
        @OptionGroup var cluster: ClusterOption

        func run() async throws {
            let earlier = try await cluster.status()
            try await Task.sleep(for: .milliseconds(200))
            let status = try await cluster.status()
            let (layout, behind) = (status.layout, status.nodesCatchingUp(since: earlier))
            let voters = status.lastKnownVoters
            var table = Table(
                ["node", "state", "client", "peer", "http", "replicas", "leads", "holds", "now"], numbers: [0, 5, 6, 7])
            for node in layout.nodes {
                let id = node.id.rawValue
                let now =
                    if status.silentNodes.contains(id) { node.isAwaited ? "never started" : "dead" } else {
                        behind.contains(id) ? "catching up" : "up"
                    }
                table.add([
                    "\(node.id.rawValue)", node.isAwaited ? "added" : node.state.rawValue,
                    node.clientAddress, node.peerAddress, node.httpAddress,
                    "\(layout.groups.count { $0.voters.contains(node.id) })",
                    "\(layout.groups.count { $0.preferredLeader == node.id })",
                    "\(voters.count { $0.contains(id) })", now,
                ])
            }
            print(table.text)
        }
    }

    /// `cairn node add`
    struct Add: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Take a new node into a running cluster, and make its data folder.",
            discussion: """
                Run it on the new machine. The cluster gives the node a number, and its share of the replicas \
                once it runs: start it with 'cairn serve --data DIR'. It may be repeated.
                """)
        @Option(help: ArgumentHelp("The new node's data folder.", valueName: "dir"))
        var data: String
        @OptionGroup var place: AddressOptions
        @OptionGroup var cluster: ClusterOption

        func run() async throws {
            let command = try place.added(to: ["cairnAddNode": 1])
            // Before the cluster counts on the node.
            guard try NodeFolder.mayJoin(with: data) else {
                throw NodeCommandFailure("\(data) holds other data: name an empty folder, or one that is not there")
            }
            let (before, owner) = (try await cluster.layout(), try NodeFolder.owner(of: data))
            if owner == nil { try NodeFolder.checkUsable(data) }
            let reply = try await cluster.ask(command)
            let welcome = try Welcome(reply)
            let id = welcome.node.rawValue
            if reply["hasRun"]?.asBool == true, owner == nil {
                throw NodeCommandFailure(
                    "that address is node \(id)'s; if it has lost its disk: cairn node rejoin \(id) --data \(data) \(cluster.shown)"
                )
            }
            do { try welcome.prepare(data) } catch {
                if before.node(welcome.node) == nil {
                    _ = try? await cluster.ask(["cairnRemoveNode": 1, "node": .int64(Int64(id))])
                }
                throw NodeCommandFailure("\(error)")
            }
            print("node \(id) belongs to the cluster '\(welcome.cluster)'; start it: cairn serve --data \(data)")
            let required = welcome.layout.requirements.required.inOrder.map(\.rawValue).joined(separator: ", ")
            if !required.isEmpty { print("give it the settings of the other nodes: the cluster requires \(required)") }
            if welcome.layout.awaitsThirdNode {
                print("the cluster has one copy of everything; it makes three as soon as three nodes run")
            }
        }
    }

    /// `cairn node rejoin`
    struct Rejoin: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Bring a node back that has lost its disk.",
            discussion: """
                Run it on the node's machine, then start the node as before. It keeps its addresses and gets a new \
                number, because the old one stands for votes that it no longer remembers.
                """)
        @Argument(help: "The node's number.") var node: UInt32
        @Option(help: ArgumentHelp("Its new data folder.", valueName: "dir"))
        var data: String
        @OptionGroup var cluster: ClusterOption

        func run() async throws {
            let owner = try NodeFolder.owner(of: data)
            // A start on the empty disk, which the others have ended, leaves a folder under the old number.
            guard try owner.map({ $0.rawValue == node }) ?? NodeFolder.mayJoin(with: data) else {
                throw NodeCommandFailure("\(data) holds other data: name an empty folder, or one that is not there")
            }
            try NodeFolder.checkUsable(data)
            let welcome = try Welcome(try await cluster.ask(["cairnRejoinNode": 1, "node": .int64(Int64(node))]))
            do {
                if let aside = try NodeFolder.setAside(in: data) { print("what the folder held is in \(aside)") }
                try welcome.prepare(data)
            } catch {
                throw NodeCommandFailure(
                    "\(error); repeat the command with an empty folder and the new number \(welcome.node.rawValue)")
            }
            print("node \(node) is node \(welcome.node.rawValue) now; start it as before, and the others fill it")
        }
    }

    /// `cairn node move`
    struct Move: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Give a node other addresses.",
            discussion: """
                Run it where the node's folder is. Stop the node first, unless the cluster has no majority without \
                it. The node keeps its number and its data. It may be repeated.
                """)
        @Argument(help: "The node's number.") var node: UInt32
        @Option(help: ArgumentHelp("Its data folder.", valueName: "dir"))
        var data: String
        @OptionGroup var place: AddressOptions
        @OptionGroup var cluster: ClusterOption

        func run() async throws {
            let command = try place.added(to: ["cairnMoveNode": 1, "node": .int64(Int64(node))])
            guard try NodeFolder.owner(of: data)?.rawValue == UInt64(node) else {
                throw NodeCommandFailure("\(data) is not the folder of node \(node)")
            }
            let isRunning = try NodeFolder.update(data, to: try await cluster.change(command))
            print(
                "the cluster looks for node \(node) at \(place.client) now; change its line if it has one under "
                    + "cluster.nodes, and \(isRunning ? "restart" : "start") it")
        }
    }

    /// `cairn node drain`
    struct Drain: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Move all replicas and leaders of a node to the others, and wait until it is empty.",
            discussion: "A node that is down can be drained as well: its replicas are made anew from their peers.")
        @Argument(help: "The node's number.") var node: Int
        @OptionGroup var cluster: ClusterOption
        @OptionGroup var patience: PatienceOption

        func run() async throws {
            _ = try await cluster.ask(["cairnDrainNode": 1, "node": .int64(Int64(node))])
            try await cluster.waitUntilEmpty(node, patience)
            print("node \(node) is empty; forget it: cairn node remove \(node) \(cluster.shown)")
        }
    }

    /// `cairn node activate`
    struct Activate: AsyncParsableCommand {
        static let configuration = CommandConfiguration(abstract: "Give a drained node replicas again.")
        @Argument(help: "The node's number.") var node: Int
        @OptionGroup var cluster: ClusterOption

        func run() async throws {
            _ = try await cluster.ask(["cairnActivateNode": 1, "node": .int64(Int64(node))])
            print("node \(node) is active")
        }
    }

    /// `cairn node remove`
    struct Remove: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Forget a node that holds no replica any more.",
            discussion: "Refused while it holds one: drain it first. Its number is not given again.")
        @Argument(help: "The node's number.") var node: Int
        @OptionGroup var cluster: ClusterOption

        func run() async throws {
            _ = try await cluster.ask(["cairnRemoveNode": 1, "node": .int64(Int64(node))])
            print("node \(node) is no longer in the cluster; its process may be stopped and its folder deleted")
        }
    }

    /// `cairn node replace`
    struct Replace: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Move everything of one node to another, and wait until the first is empty.")
        @Argument(help: "The number of the node that goes.") var node: Int
        @Argument(help: "The number of the node that comes, which was added before.") var new: Int
        @OptionGroup var cluster: ClusterOption
        @OptionGroup var patience: PatienceOption

        func run() async throws {
            _ = try await cluster.ask([
                "cairnReplaceNode": 1, "node": .int64(Int64(node)), "with": .int64(Int64(new)),
            ])
            try await cluster.waitUntilEmpty(node, patience)
            print("node \(node) is empty; forget it: cairn node remove \(node) \(cluster.shown)")
        }
    }
}

/// Where a node is to listen.
struct AddressOptions: ParsableArguments {
    @Option(help: ArgumentHelp("Where drivers will reach the node.", valueName: "host:port"))
    var client: String
    @Option(
        help: ArgumentHelp(
            "Where the other nodes will reach it (default: 100 above client).", valueName: "host:port"))
    var peer: String?
    @Option(
        help: ArgumentHelp("Where operators will reach it (default: 1000 above client).", valueName: "host:port"))
    var http: String?

    /// The command with the three addresses.
    func added(to command: Document) throws -> Document {
        guard let endpoint = SocketEndpoint(parsing: client), endpoint.port + 1000 <= 65_535 else {
            throw ValidationError("--client: '\(client)' is no address like 10.0.0.4:27017")
        }
        func above(_ ports: Int) -> String {
            SocketEndpoint(host: endpoint.host, port: endpoint.port + ports).description
        }
        return command.appending("client", .text(client)).appending("peer", .text(peer ?? above(100)))
            .appending("http", .text(http ?? above(1000)))
    }
}

/// What the cluster tells a node that joins.
private struct Welcome {
    let node: NodeID
    let cluster: String
    let life: ClusterLife
    let layout: ClusterLayout

    init(_ reply: Document) throws {
        guard let id = reply["node"]?.int64Exactly, let name = reply["cluster"]?.stringValue,
            let layout = reply["layout"]?.asDocument.flatMap({ ClusterLayout(document: $0) }),
            let life = reply["life"]?.asDocument.flatMap({ ClusterLife(document: $0) })
        else { throw NodeCommandFailure("the cluster's answer cannot be read: \(reply)") }
        (node, cluster, self.life, self.layout) = (NodeID(rawValue: UInt64(clamping: id)), name, life, layout)
    }

    func prepare(_ directory: String) throws {
        try NodeFolder.prepare(directory, node: node, cluster: cluster, life: life, layout: layout)
    }
}
