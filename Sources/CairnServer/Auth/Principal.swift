import CairnProtocol
import CairnQuery

/// Who is at the other end of a connection, as far as rights go.
enum Principal: Sendable {
    /// Whoever has reached the client port. There are no users, so a client has every privilege that a user can have.
    case client
    /// A node of this cluster, on the peer port.
    case node

    /// - Throws: code 13 when it lacks that access.
    func require(_ access: Access, for what: @autoclosure () -> String) throws(QueryError) {
        guard case .nodes = access, self != .node else { return }
        throw QueryError(.unauthorized, "\(what()) may only be asked by the nodes of the cluster")
    }
}
