import CairnBSON
import CairnBase
import CairnProtocol
import CairnRouter

/// The cluster as drivers see it under `cluster.replica-set`: its nodes are the members, and the leader of the meta
/// group is the primary. Raft's term orders the primaries, as the drivers' "Server Discovery and Monitoring" needs it.
///
/// The roles only steer drivers. Every node still reads and writes through the groups' leaders, so a secondary is
/// never stale, and nothing is lost when a driver takes the wrong node for the primary.
struct ReplicaSet {
    let name: String
    let own: NodeID
    let layout: ClusterLayout
    let state: NodeTopology.State

    /// Nil unless the node is in a set.
    init?(_ shared: NodeShared) {
        guard let name = shared.topology.setName else { return nil }
        (self.name, own, layout, state) = (name, shared.configuration.node, shared.layout, shared.topology.current)
    }

    var isPrimary: Bool { state.primary == own }
    var members: [NodeDescription] { layout.nodes.filter { !$0.isAwaited || $0.id == own } }
    /// Grows with the layout, also over a recovery.
    var version: Value { .int32(Int32(clamping: layout.recoveries << 20 + Int64(layout.version & 0xF_FFFF) + 1)) }
    var term: Value { .int64(Int64(clamping: state.term)) }

    /// The part of `hello` that says who is who.
    func description(primaryField: String) -> Document {
        var fields: Document = [
            "hosts": .array(BSONArray(members.map { .text($0.clientAddress) })), "setName": .text(name),
            "setVersion": version, "secondary": .bool(!isPrimary),
        ]
        fields.append(primaryField, .bool(isPrimary))
        if let primary = state.primary.flatMap(layout.node) { fields.append("primary", .text(primary.clientAddress)) }
        if let me = layout.node(own) { fields.append("me", .text(me.clientAddress)) }
        if isPrimary {
            // A recovery may go back to a lower term.
            let text = String(UInt64(layout.recoveries) << 48 | state.term, radix: 16)
            let id = ObjectID("7fffffff" + String(repeating: "0", count: 16 - text.count) + text)
            fields.append("electionId", id.map(Value.objectID) ?? .null)
        }
        return fields
    }

    /// A position in the order of writes. Each member serves all that was acknowledged, so it is the present.
    func optime(at milliseconds: Int64) -> Value {
        ["ts": .timestamp(Timestamp(seconds: UInt32(clamping: milliseconds / 1_000), increment: 1)), "t": term]
    }

    /// What a secondary says to a command that is for the primary; nil if it carries the command out.
    ///
    /// Only a driver that has come to a secondary is refused. One that has come to the primary is served after a change
    /// of primaries too, until it has heard of it, so a planned change fails no write.
    func refusal(of request: ClientRequest, _ command: Command, isInTransaction: Bool) -> Document? {
        guard !isPrimary, command.isRouted || command.audit == .user,
            !["getMore", "killCursors"].contains(command.name)
        else { return nil }
        var details: Document = ["topologyVersion": state.version.value]
        guard command.specification.effect != .reads || isInTransaction else {
            guard request.body["$readPreference"]?.asDocument?["mode"] ?? "primary" == "primary" else { return nil }
            return Router.errorReply(
                QueryError(.notPrimaryNoSecondaryOk, "not primary and secondaryOk=false", details: details))
        }
        if !isInTransaction, request.body.contains("txnNumber") {
            details.append("errorLabels", ["RetryableWriteError"])
        }
        let reply = Router.errorReply(QueryError(.notWritablePrimary, "not primary", details: details))
        return isInTransaction ? Router.labelled(reply, isEnd: command.name.hasSuffix("Transaction")) : reply
    }
}
