import CairnSecurity

extension SocketEndpoint {
    /// Whether only this machine can reach it. A name other than `localhost` may come to mean any address.
    public var isLoopback: Bool { host.lowercased() == "localhost" || IPAddress(host)?.isLoopback == true }
}

// What other machines could do to a node without showing who they are.
extension NodeConfiguration {
    /// What the owner has to know of a node that other machines can reach; nil when there is nothing.
    var exposure: String? {
        let clients = !clientEndpoints.allSatisfy(\.isLoopback)
        let (peers, page) = (!address.peer.isLoopback, !address.http.isLoopback)
        let gaps = [
            clients && users != .require ? "whoever reaches its client port owns the data (security.users)" : nil,
            peers && peerMode != .require ? "whoever reaches its peer port owns the data (security.tls)" : nil,
            page && users != .require ? "whoever reaches its HTTP port reads its metrics (security.users)" : nil,
            (clients || page) && tls != .require ? "clients may talk to it in the clear (security.tls)" : nil,
        ].compactMap(\.self)
        return gaps.isEmpty ? nil : "this node listens beyond loopback, and \(gaps.joined(separator: "; "))"
    }

    /// Refuses to be open to other machines unless the owner has said so. To be called before any port is opened.
    public func refuseExposure() throws(ConfigurationError) {
        guard !isOpen, let exposure else { return }
        // A slip in a name is the likelier cause, and no setting of security would mend it.
        for endpoint in clientEndpoints { try endpoint.requireAddress(for: "client", key: clientEndpointsKey) }
        try address.peer.requireAddress(for: "peer")
        try address.http.requireAddress(for: "HTTP")
        throw ConfigurationError(
            key: "security", problem: exposure,
            fix: "to close it, set security.users and security.tls to require, with the files of 'cairn cert ca' and "
                + "'cairn cert node'; or say that you mean it with security.open: true (CAIRN_SECURITY_OPEN=true)")
    }

    private var clientEndpointsKey: String { listenAddresses.isEmpty ? "cluster.nodes" : "node.listen" }
}
