import CairnBSON
import CairnProtocol

/// Who asks a group.
enum Principal: Sendable {
    /// A routing client or `cairn route`, which the client port has admitted.
    case router
    /// A node of this cluster, on the peer port.
    case node

    /// - Throws: code 13 when it may not ask for that.
    func admit(_ operation: GroupOperation) throws(QueryError) {
        guard operation.isForNodes, self != .node else { return }
        throw QueryError(.unauthorized, "\(operation) may only be asked by the nodes of the cluster")
    }
}
