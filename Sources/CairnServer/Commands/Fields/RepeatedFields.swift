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

    /// So many names are compared one by one, which is quicker than to hash them.
    private static let comparedNamesMax = 16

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
        var first: [BSONString] = []
        first.reserveCapacity(comparedNamesMax)
        var laterHashes: Set<Int> = []
        for (place, element) in document.enumerated() {
            let name = element.name
            var isRepeated = first.contains(name)
            if place < comparedNamesMax {
                first.append(name)
            } else if !laterHashes.insert(name.hashValue).inserted {
                isRepeated = document.prefix(place).contains { $0.name == name }
            }
            guard !isRepeated else {
                throw QueryError(
                    .unknownField, "BSON field \(brief: .string(name)) of '\(owner)' is there twice; send it once")
            }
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
