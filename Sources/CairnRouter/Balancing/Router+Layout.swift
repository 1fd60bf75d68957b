import CairnBase
import CairnProtocol
public import CairnQuery

// The layout in the meta group, for the router's owner; `LayoutStore` describes each.
extension Router {
    private var layouts: LayoutStore { LayoutStore(catalog: catalog) }

    public func storedLayout(deadline: UInt64) async throws(QueryError) -> ClusterLayout? {
        try await layouts.storedLayout(deadline: deadline)
    }

    public func changeLayout(_ change: LayoutChange, deadline: UInt64) async throws(QueryError) -> ClusterLayout {
        try await layouts.changeLayout(change, deadline: deadline)
    }

    public func restore(_ newer: ClusterLayout, over stored: ClusterLayout?, deadline: UInt64) async throws(QueryError)
    {
        try await layouts.restore(newer, over: stored, deadline: deadline)
    }

    public func groups(on node: NodeID, deadline: UInt64) async throws(QueryError) -> [GroupID] {
        try await layouts.groups(on: node, deadline: deadline)
    }

    public func appliedIndexes(of groups: [GroupID], deadline: UInt64) async -> [GroupID: UInt64] {
        await layouts.appliedIndexes(of: groups, deadline: deadline)
    }

    public func removeNode(_ node: NodeID, deadline: UInt64) async throws(QueryError) -> ClusterLayout {
        try await layouts.removeNode(node, deadline: deadline)
    }
}
