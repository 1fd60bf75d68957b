import CairnProtocol

/// Where a node last knew the cluster's nodes to be, against which its `cluster.nodes` is checked at each start.
///
/// A node listens where its line says, and peers dial where their layout says. After an edit of one line the node
/// would run and never be heard.
struct KnownAddresses {
    let nodes: [NodeAddress]
    /// Whether they are a stored layout's. The node then dials by that, and only its own line has an effect.
    let areOfLayout: Bool

    /// Whether the configuration has moved the cluster as a whole: its only node, or the peer addresses of all. No peer
    /// is left then that could be asked, or that would dial an old address.
    ///
    /// - Throws: ``ConfigurationError`` for any other edit that has an effect.
    func areReplaced(by configuration: NodeConfiguration) throws(ConfigurationError) -> Bool {
        let edits = nodes.compactMap { known in
            configuration.nodes.first { $0.id == known.id && $0 != known }.map { (known: known, given: $0) }
        }
        if !edits.isEmpty, nodes.count == 1 || edits.count(where: { $0.known.peer != $0.given.peer }) == nodes.count {
            return true
        }
        guard let (known, given) = edits.first(where: { !areOfLayout || $0.known.id == configuration.node }) else {
            return false
        }
        throw ConfigurationError(
            key: "cluster.nodes", problem: "it has '\(given.line)', and the cluster knows '\(known.line)'",
            fix: "write that line, or change the addresses with 'cairn node move \(known.id.rawValue) --data DIR "
                + "--client \(given.client) --peer \(given.peer) --http \(given.http) ADDRESS' on that node's machine")
    }
}

extension NodeAddress {
    /// Nil when an address cannot be read.
    init?(_ node: NodeDescription) {
        guard let client = SocketEndpoint(parsing: node.clientAddress),
            let peer = SocketEndpoint(parsing: node.peerAddress), let http = SocketEndpoint(parsing: node.httpAddress)
        else { return nil }
        self.init(id: node.id, client: client, peer: peer, http: http)
    }

    /// As it stands under `cluster.nodes`.
    var line: String { "\(id.rawValue) client=\(client) peer=\(peer) http=\(http)" }
}
