import CairnBSON
import CairnWire

/// Refuses a command that has a field twice. BSON allows that, and one reader would take the first, another the last.
///
/// It looks at the command and at every part of it that names a collection, a user or a session, or that decides which
/// right is needed. Documents, filters and expressions are the client's data, and may repeat a name.
enum RepeatedFields {
    /// The fields whose documents are parts of the command. So are the pipelines of a `$facet`, whatever their names.
    private static let parts = NameTable(
        [
            "explain", "updates", "deletes", "ops", "nsInfo", "lsid", "pipeline", "$lookup", "$graphLookup",
            "$unionWith", "$out", "$merge", "into", "$changeStream", "$currentOp", "$listSessions",
            "$listLocalSessions", "roles", "privileges", "resource", "users", "usersInfo", "rolesInfo", "killSessions",
            "killAllSessions", "killAllSessionsByPattern",
        ].map { ($0, true) })

    /// So many names go through a Bloom filter of one word, which allocates nothing. More would fill it.
    private static let filteredNamesMax = 16

    /// - Throws: code 40415.
    /// - Complexity: linear; BSON's own limit on depth bounds the recursion.
    static func refuse(in body: Document, _ sequences: [OpMsg.Sequence], of command: BSONString) throws(QueryError) {
        try refuse(in: body, of: command)
        for sequence in sequences {
            let name = BSONString(sequence.name)
            guard parts[name] != nil else { continue }
            for document in sequence.documents { try refuse(in: document, of: name) }
        }
    }

    private static func refuse(in document: Document, of owner: BSONString) throws(QueryError) {
        var filter: UInt64 = 0
        var hashes: Set<Int> = []
        for (place, element) in document.enumerated() {
            let name = element.name
            let mayRepeat: Bool
            if place < filteredNamesMax {
                let bit: UInt64 = 1 << NameTable<Bool>.bucket(of: name)
                mayRepeat = filter & bit != 0
                filter |= bit
            } else {
                if hashes.isEmpty { hashes = Set(document.prefix(place).map(\.name.hashValue)) }
                mayRepeat = !hashes.insert(name.hashValue).inserted
            }
            if mayRepeat, document.prefix(place).contains(where: { $0.name == name }) {
                throw QueryError(
                    .unknownField, "BSON field \(brief: .string(name)) of '\(owner)' is there twice; send it once")
            }
            guard element.type == .document || element.type == .array else { continue }
            if parts[name] != nil {
                try refuse(below: element.value, of: name)
            } else if name == "$facet" {
                for facet in element.value.asDocument ?? Document() { try refuse(below: facet.value, of: name) }
            }
        }
    }

    private static func refuse(below value: Value, of owner: BSONString) throws(QueryError) {
        switch value {
        case .document(let document): try refuse(in: document, of: owner)
        case .array(let array): for case .document(let document) in array { try refuse(in: document, of: owner) }
        default: break
        }
    }
}
