import CairnBSON
import CairnQuery
import CairnRouter
import CairnSecurity

/// What start-up scripts and monitors ask of a ``ReplicaSet``. Its members change by `cairn node`.
enum ReplicaSetCommands {
    /// Peers compare their clocks every second.
    private static let silenceNanosecondsMax: UInt64 = 3_000_000_000

    static var all: [Command] {
        [
            command(
                [DeclaredField("replSetGetStatus"), DeclaredField("initialSync", .flag)], "how the members are",
                .cluster([.replSetGetStatus]), status),
            command(
                [DeclaredField("replSetGetConfig"), DeclaredField("commitmentStatus", .flag)], "the members",
                .cluster([.replSetGetConfig])
            ) {
                set, invocation, _ in
                let reply: Document = ["config": .document(configuration(of: set))]
                return invocation.body["commitmentStatus"]?.isTruthy == true
                    ? reply.appending("commitmentStatus", true) : reply
            },
            // Scripts give it before there is a user. It changes nothing, and `hello` tells anybody the name.
            command([DeclaredField("replSetInitiate")], "succeeds, since the set is there from the start", .anyone) {
                set, invocation, _ in
                guard let name = invocation.argument?.asDocument?["_id"], name != .text(set.name) else { return [:] }
                throw QueryError(
                    .invalidReplicaSetConfig,
                    "the set is called '\(set.name)' by cluster.replica-set, not \(brief: name)")
            },
        ]
    }

    private static func command(
        _ fields: [DeclaredField], _ help: String, _ access: Access,
        _ answer: @escaping @Sendable (ReplicaSet, Invocation, isolated NodeLoop) throws -> Document
    ) -> Command {
        let traits: CommandSpecification.Traits = [.adminOnly, .openFields, .mayWrite]
        return .local(CommandSpecification(fields, help: help, effect: .reads, access: access, traits: traits)) {
            invocation, node in
            guard let set = ReplicaSet(node.shared) else {
                throw QueryError(
                    .commandNotFound, "\(invocation.name) needs a replica set: give the nodes cluster.replica-set",
                    details: ["info": "mongos"])
            }
            return try answer(set, invocation, node).appending("ok", 1.0)
        }
    }

    private static func configuration(of set: ReplicaSet) -> Document {
        let voters = set.layout.group(.meta)?.voters ?? []
        let members = set.members.map { member -> Value in
            let votes: Int32 = voters.contains(member.id) ? 1 : 0
            return [
                "_id": Value(Int(clamping: member.id.rawValue)), "host": .text(member.clientAddress),
                "arbiterOnly": false, "buildIndexes": true, "hidden": false, "priority": .double(Double(votes)),
                "tags": [:], "secondaryDelaySecs": .int64(0), "votes": .int32(votes),
            ]
        }
        return [
            "_id": .text(set.name), "version": set.version, "term": set.term, "members": .array(BSONArray(members)),
            "protocolVersion": .int64(1), "writeConcernMajorityJournalDefault": true, "settings": [:],
        ]
    }

    private static func status(_ set: ReplicaSet, _: Invocation, _ node: isolated NodeLoop) -> Document {
        let (now, wall) = (node.clock.nanoseconds, node.clock.wallMilliseconds)
        let members = set.members.map { member -> Value in
            let heard = member.id == set.own ? now : node.member?.peers.lastHeard(member.id)
            let silence = heard.map { now - min(now, $0) }
            let isUp = silence ?? .max < silenceNanosecondsMax
            let (state, text): (Value, Value) =
                !isUp
                ? (8, "(not reachable/healthy)") : member.id == set.state.primary ? (1, "PRIMARY") : (2, "SECONDARY")
            var fields: Document = [
                "_id": Value(Int(clamping: member.id.rawValue)), "name": .text(member.clientAddress),
                "health": isUp ? 1.0 : 0.0, "state": state, "stateStr": text, "optime": set.optime(at: isUp ? wall : 0),
                "optimeDate": .date(milliseconds: isUp ? wall : 0),
            ]
            if member.id == set.own {
                fields.append("uptime", .int64(Int64((now - node.shared.startedAtNanoseconds) / 1_000_000_000)))
                fields.append("self", true)
            } else if let silence {
                fields.append("lastHeartbeat", .date(milliseconds: wall - Int64(silence / 1_000_000)))
            }
            return .document(fields)
        }
        return [
            "set": .text(set.name), "date": .date(milliseconds: wall), "myState": set.isPrimary ? 1 : 2,
            "term": set.term, "members": .array(BSONArray(members)),
        ]
    }
}
