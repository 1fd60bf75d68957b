import CairnBSON
import CairnBase
import CairnProtocol
import CairnRaft

/// What the folder of one survivor holds, as far as a recovery goes by it. It has no document and no secret in it.
struct SurvivorReport: Hashable, Sendable {
    /// What the survivor has of one group.
    struct Replica: Hashable, Sendable {
        /// The end of its log; zero when it has nothing of the group.
        var last = LogPosition.zero
        /// How far a candidate's log must reach for its vote. That is beyond `last` where a former replica went
        /// further.
        var votingPosition = LogPosition.zero
        /// The highest term that it has heard of.
        var term = Term.zero
        /// The members that it goes by; none when it has not heard of any.
        var configuration = Configuration(voters: [])
        /// What is damaged; nil when it is whole.
        var problem: String?

        /// Whether the group could go on from it.
        var isCopy: Bool { problem == nil && last > .zero }
    }

    var node: NodeID
    var link: LinkName
    /// Drawn for each recovery, so that two of them begin different lives even where all else is alike.
    var mark: UInt64
    var layout: ClusterLayout
    var replicas: [GroupID: Replica]

    subscript(group: GroupID) -> Replica { replicas[group] ?? Replica() }
}

extension SurvivorReport {
    var document: Document {
        func number(_ value: UInt64) -> Value { .int64(Int64(bitPattern: value)) }
        func numbers(_ values: [UInt64]) -> Value { .array(BSONArray(values.map(number))) }
        let replicas = replicas.sorted { $0.key < $1.key }.map { group, replica -> Value in
            let (last, voting) = (replica.last, replica.votingPosition)
            var document: Document = [
                "group": number(UInt64(group.rawValue)), "term": number(replica.term.rawValue),
                "last": numbers([last.term.rawValue, last.index.rawValue]),
                "votesFrom": numbers([voting.term.rawValue, voting.index.rawValue]),
                "voters": numbers(replica.configuration.voters.map(\.rawValue)),
                "outgoing": numbers(replica.configuration.outgoing.map(\.rawValue)),
            ]
            if let problem = replica.problem { document.append("problem", .text(problem)) }
            return .document(document)
        }
        return [
            "node": number(node.rawValue), "cluster": .text(link.text), "mark": number(mark),
            "layout": .document(layout.document), "replicas": .array(BSONArray(replicas)),
        ]
    }

    /// Reads what ``document`` wrote; nil when it is anything else.
    init?(document: Document) {
        func number(_ value: Value?) -> UInt64? { value?.int64Exactly.map { UInt64(bitPattern: $0) } }
        func numbers(_ value: Value?) -> [UInt64]? { value?.asArray?.compactMap { number($0) } }
        func position(_ value: Value?) -> LogPosition? {
            guard let pair = numbers(value), pair.count == 2 else { return nil }
            return LogPosition(term: Term(pair[0]), index: LogIndex(pair[1]))
        }
        guard let node = number(document["node"]), let cluster = document["cluster"]?.stringValue,
            let mark = number(document["mark"]), let entries = document["replicas"]?.asArray,
            let layout = document["layout"]?.asDocument.flatMap({ ClusterLayout(document: $0) })
        else { return nil }
        self.init(node: NodeID(node), link: LinkName(parsing: cluster), mark: mark, layout: layout, replicas: [:])
        for case .document(let entry) in entries {
            guard let group = number(entry["group"]).flatMap({ UInt32(exactly: $0) }),
                let term = number(entry["term"]), term < .max, let last = position(entry["last"]),
                let voting = position(entry["votesFrom"]), let voters = numbers(entry["voters"]),
                let outgoing = numbers(entry["outgoing"])
            else { return nil }
            replicas[GroupID(group)] = Replica(
                last: last, votingPosition: voting, term: Term(term),
                configuration: Configuration(voters: voters.map { NodeID($0) }, outgoing: outgoing.map { NodeID($0) }),
                problem: entry["problem"]?.stringValue)
        }
    }
}
