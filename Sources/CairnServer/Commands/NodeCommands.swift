import CairnQuery
import CairnBSON
import CairnBase
import CairnProtocol
import CairnRaft
import CairnReplication
import CairnRouter
import CairnSecurity

/// How nodes join and leave: what `cairn node` asks any node of the cluster to do.
enum NodeCommands {
    static var all: [Command] {
        [
            .local(
                CommandSpecification(
                    [
                        DeclaredField("cairnAddNode"), DeclaredField("client", .string), DeclaredField("peer", .string),
                        DeclaredField("http", .string),
                    ],
                    help: "takes a node into the cluster: {client, peer, http}", effect: .administers,
                    access: .cluster([.addShard]))
            ) { invocation, node in
                let change = LayoutChange.add(
                    clientAddress: try address("client", invocation), peerAddress: try address("peer", invocation),
                    httpAddress: try address("http", invocation), isAwaited: true)
                return try await welcome(at: try address("peer", invocation), by: change, node)
            },
            .local(
                CommandSpecification(
                    [DeclaredField("cairnRejoinNode"), DeclaredField("node", .number)],
                    help: "gives {node}, which has lost its disk, a new number", effect: .administers,
                    access: .cluster([.addShard]))
            ) { invocation, node in
                let id = try number("node", invocation)
                let asked = node.clock.nanoseconds
                node.member?.peers.ping()
                try await Task.sleep(for: .milliseconds(500))
                guard id != node.shared.configuration.node, node.member?.peers.lastHeard(id) ?? 0 < asked else {
                    throw QueryError(.illegalOperation, "node \(id.rawValue) is running, so it has its data")
                }
                return try await welcome(at: node.shared.layout.node(id)?.peerAddress, by: .renew(id), node)
            },
            change(
                CommandSpecification(
                    [DeclaredField("cairnSetReplicas"), DeclaredField("replicas", .number)],
                    help: "gives every group so many {replicas}", effect: .administers,
                    access: .cluster([.addShard, .removeShard]))
            ) { invocation in
                guard let count = invocation.body["replicas"]?.intExactly else {
                    throw QueryError(.badValue, "cairnSetReplicas needs 'replicas', a number")
                }
                return .replicas(count)
            },
            change(
                CommandSpecification(
                    [DeclaredField("cairnDrainNode"), DeclaredField("node", .number)],
                    help: "moves all replicas of {node} away", effect: .administers, access: .cluster([.removeShard]))
            ) { .drain(try number("node", $0)) },
            change(
                CommandSpecification(
                    [DeclaredField("cairnActivateNode"), DeclaredField("node", .number)],
                    help: "gives a drained {node} replicas again", effect: .administers, access: .cluster([.addShard]))
            ) {
                .activate(try number("node", $0))
            },
            change(
                CommandSpecification(
                    [
                        DeclaredField("cairnReplaceNode"), DeclaredField("node", .number),
                        DeclaredField("with", .number),
                    ],
                    help: "moves all replicas of {node} to the node {with}", effect: .administers,
                    access: .cluster([.addShard, .removeShard]))
            ) {
                .replace(try number("node", $0), with: try number("with", $0))
            },
            change(
                CommandSpecification(
                    [
                        DeclaredField("cairnMoveLeader"), DeclaredField("node", .number),
                        DeclaredField("group", .number),
                    ],
                    help: "has {node} lead {group}", effect: .administers, access: .cluster([.replSetStateChange]))
            ) { invocation in
                guard let group = invocation.body["group"]?.int64Exactly.flatMap({ UInt32(exactly: $0) }) else {
                    throw QueryError(.badValue, "cairnMoveLeader needs 'group', the number of a group")
                }
                return .lead(GroupID(rawValue: group), try number("node", invocation))
            },
            change(
                CommandSpecification(
                    [
                        DeclaredField("cairnMoveNode"), DeclaredField("node", .number),
                        DeclaredField("client", .string),
                        DeclaredField("peer", .string), DeclaredField("http", .string),
                    ],
                    help: "gives {node} other addresses: {client, peer, http}", effect: .administers,
                    access: .cluster([.addShard, .removeShard]))
            ) {
                .move(
                    try number("node", $0), clientAddress: try address("client", $0),
                    peerAddress: try address("peer", $0), httpAddress: try address("http", $0))
            },
            change(
                CommandSpecification(
                    [DeclaredField("cairnLowerRequirements"), DeclaredField("protections", .array)],
                    help: "lets nodes start without these {protections}", effect: .administers,
                    access: .cluster([.addShard, .removeShard, .setParameter]))
            ) { invocation in
                let names = invocation.body["protections"]
                let protections = Set<Protection>(named: names)
                guard protections.count == names?.asArray?.count else {
                    let known = Protection.allCases.map(\.rawValue).joined(separator: ", ")
                    throw QueryError(.badValue, "cairnLowerRequirements needs 'protections', a list out of \(known)")
                }
                return .lower(protections)
            },
            .local(
                CommandSpecification(
                    [DeclaredField("cairnRemoveNode"), DeclaredField("node", .number)],
                    help: "forgets {node}, which must be empty", effect: .administers, access: .cluster([.removeShard]))
            ) { invocation, node in
                let id = try number("node", invocation)
                let layout = try await changeLayout(node) { router, deadline throws(QueryError) in
                    try await router.layouts.removeNode(id, deadline: deadline)
                }
                return ["layout": .document(layout.document), "ok": .double(1)]
            },
            .local(
                CommandSpecification(
                    [DeclaredField("cairnNodeGroups"), DeclaredField("node", .number)],
                    help: "the groups of which {node} holds a replica", effect: .reads, access: .cluster([.listShards]))
            ) { invocation, node in
                let groups = try await node.router.layouts.groups(
                    on: try number("node", invocation), deadline: node.clock.nanoseconds + 10_000_000_000)
                return ["groups": .array(BSONArray(groups.map { .int64(Int64($0.rawValue)) })), "ok": .double(1)]
            },
        ]
    }

    private static func change(
        _ specification: CommandSpecification, _ make: @escaping @Sendable (Invocation) throws -> LayoutChange
    ) -> Command {
        .local(specification) { invocation, node in
            let change = try make(invocation)
            let layout = try await changeLayout(node) { router, deadline throws(QueryError) in
                try await router.layouts.change(change, deadline: deadline)
            }
            return ["layout": .document(layout.document), "ok": .double(1)]
        }
    }

    private static func number(_ name: String, _ invocation: Invocation) throws(QueryError) -> NodeID {
        guard let number = invocation.body[name]?.int64Exactly, number > 0 else {
            throw QueryError(.badValue, "\(invocation.name) needs '\(name)', the number of a node")
        }
        return NodeID(rawValue: UInt64(number))
    }

    private static func address(_ name: String, _ invocation: Invocation) throws(QueryError) -> String {
        guard let text = invocation.body[name]?.stringValue, SocketEndpoint(parsing: text) != nil else {
            throw QueryError(.badValue, "\(invocation.name) needs '\(name)', an address like HOST:PORT")
        }
        return text
    }

    /// Makes a change, and answers with what the folder of the node at that peer address is made from.
    private static func welcome(
        at peer: String?, by change: LayoutChange, _ node: isolated NodeLoop
    ) async throws(QueryError) -> Document {
        // The folder is to know what the cluster requires, even if that was closed a moment ago.
        await node.siblings.settleRequirements()
        let layout = try await changeLayout(node) { router, deadline throws(QueryError) in
            try await router.layouts.change(change, deadline: deadline)
        }
        guard let id = layout.nodes.first(where: { $0.peerAddress == peer })?.id, let storage = node.member?.storage
        else {
            throw QueryError(.nodeNotFound, "the cluster has changed meanwhile: see 'cairn node list'")
        }
        return [
            "node": .int64(Int64(id.rawValue)), "cluster": .text(node.shared.configuration.clusterName),
            "life": .document(storage.identity.life.document), "layout": .document(layout.document),
            "hasRun": .bool(storage.acquaintances.knows(id)), "ok": 1.0,
        ]
    }

    /// Has the meta group change the layout, and goes by the result at once.
    private static func changeLayout(
        _ node: isolated NodeLoop, _ change: (Router, UInt64) async throws(QueryError) -> ClusterLayout
    ) async throws(QueryError) -> ClusterLayout {
        guard node.member != nil else {
            throw QueryError(.illegalOperation, "a router has no nodes: ask one of the cluster's nodes")
        }
        let layout = try await change(node.router, node.clock.nanoseconds + 10_000_000_000)
        node.siblings[0].onLoop { $0.member?.platform.publish(layout) }
        return layout
    }
}
