import CairnProtocol

extension NodeConfiguration {
    /// What these settings do for the data.
    var protections: Set<Protection> {
        Set(
            Protection.allCases.filter {
                switch $0 {
                case .users: users == .require
                case .tls: tls == .require
                case .peers: peerMode == .require
                case .encryption: encryption != nil
                }
            })
    }
}

extension Requirements {
    /// - Throws: ``ConfigurationError`` that names every setting that a node with these protections lacks.
    func check(_ protections: Set<Protection>) throws(ConfigurationError) {
        let lacking = unmet(by: protections)
        guard !lacking.isEmpty else { return }
        let settings = lacking.map(\.setting)
        let lowering = lacking.map { "--lower \($0.rawValue)" }.joined(separator: " ")
        throw ConfigurationError(
            key: settings.map(\.key).joined(separator: ", "),
            problem: "the node is weaker than its cluster requires: \(settings.map(\.gap).joined(separator: ", "))",
            fix: "start it with \(settings.map(\.remedy).joined(separator: ", ")) as the other nodes, "
                + "or first run 'cairn cluster requirements \(lowering)'")
    }
}

extension Protection {
    fileprivate var setting: (key: String, gap: String, remedy: String) {
        switch self {
        case .users: ("security.users", "clients need not log in", "security.users: require")
        case .tls: ("security.tls", "clients need no TLS", "security.tls: require")
        case .peers: ("security.peers", "peers need no TLS", "security.peers: require or security.key-file")
        case .encryption: ("encryption.key-file", "no master key was given", "a master key")
        }
    }
}
