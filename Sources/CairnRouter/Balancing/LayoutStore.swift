import CairnBSON
import CairnBase
import CairnProtocol

/// The layout in the meta group: one document, which is changed only on condition that nobody else changed it.
package struct LayoutStore: CatalogClient {
    let catalog: Catalog

    /// The layout that the meta group has, or nil as long as it is the configuration's.
    package func stored(deadline: UInt64) async throws(QueryError) -> ClusterLayout? {
        let context = CommandContext(deadline: deadline)
        let body = FindBody(filter: ["_id": "layout"], first: 1).document
        let reply = try await store.ask(.find, CatalogCollections.layout, body: body, context)
        guard let document = reply.documents.first else { return nil }
        guard let layout = ClusterLayout(document: document) else {
            throw QueryError(.internalError, "the layout in the meta group does not decode")
        }
        return layout
    }

    /// Changes the layout in the meta group.
    ///
    /// The router does not go by the result yet: its owner has it adopt the layout once there are connections to new
    /// nodes, for that is when its gateway takes them.
    ///
    /// - Returns: the layout that holds the change.
    /// - Throws: ``QueryError`` when the change is refused (``ClusterLayout/applying(_:)``) or the meta group does not
    ///   answer.
    package func change(_ change: LayoutChange, deadline: UInt64) async throws(QueryError) -> ClusterLayout {
        let context = CommandContext(deadline: deadline)
        return try await caller.repeatingWhileStale(context) { (_) async throws(QueryError) in
            let stored = try await self.stored(deadline: deadline)
            // After a cluster has moved as a whole, the nodes have the stored version with newer addresses.
            let current = stored.map { $0.version <= layout.version ? layout : $0 } ?? layout
            let next = try current.applying(change)
            if next == current { return current }
            if try await write(next, over: stored, context) { return next }
            throw .stale
        }
    }

    /// Puts a layout into the meta group that is newer than the one it has: a recovery made it, while the group had no
    /// leader.
    package func restore(_ newer: ClusterLayout, over stored: ClusterLayout?, deadline: UInt64) async throws(QueryError)
    {
        let context = CommandContext(deadline: deadline)
        guard newer.version > stored?.version ?? 0 else { return }
        _ = try await write(newer, over: stored, context)
    }

    /// The groups of which the node still holds a replica, as their leaders say.
    package func groups(on node: NodeID, deadline: UInt64) async throws(QueryError) -> [GroupID] {
        let context = CommandContext(deadline: deadline)
        let calls = layout.groups.map { group in
            GroupCall(group.id, GroupRequest(.members, collection: .system))
        }
        var found: [GroupID] = []
        for (call, result) in zip(calls, await caller.ask(calls, context)) {
            guard case .success(let reply) = result else {
                throw QueryError(.hostUnreachable, "group \(call.group.rawValue) does not say who its members are")
            }
            if MembersReply(reply.body).nodes.contains(node) { found.append(call.group) }
        }
        return found
    }

    /// How far the leaders of these groups have applied their logs; a group whose leader does not answer is left out.
    package func appliedIndexes(of groups: [GroupID], deadline: UInt64) async -> [GroupID: UInt64] {
        let context = CommandContext(deadline: deadline)
        let calls = groups.map { GroupCall($0, GroupRequest(.members, collection: .system)) }
        var found: [GroupID: UInt64] = [:]
        for case (let group, .success(let reply)) in zip(groups, await caller.ask(calls, context)) {
            found[group] = MembersReply(reply.body).appliedIndex
        }
        return found
    }

    /// Forgets a node that holds no replica any more.
    package func removeNode(_ node: NodeID, deadline: UInt64) async throws(QueryError) -> ClusterLayout {
        let held = try await groups(on: node, deadline: deadline)
        guard held.isEmpty else {
            let names = held.map { "\($0.rawValue)" }.joined(separator: ", ")
            throw QueryError(
                .illegalOperation,
                "node \(node.rawValue) still holds replicas of the groups \(names); drain it, and wait until it is empty"
            )
        }
        return try await change(.remove(node), deadline: deadline)
    }

    /// - Returns: false when somebody else was faster.
    private func write(
        _ next: ClusterLayout, over stored: ClusterLayout?, _ context: CommandContext
    ) async throws(QueryError) -> Bool {
        guard let stored else {
            return try await store.attempt(.insert, CatalogCollections.layout, next.document, context)
        }
        let statement: Document = [
            "q": ["_id": "layout", "version": .int64(Int64(stored.version))], "u": .document(next.document),
        ]
        return try await store.attempt(.update, CatalogCollections.layout, statement, context)
    }
}
