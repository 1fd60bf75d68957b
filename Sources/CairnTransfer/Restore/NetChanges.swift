import CairnBSON
import CairnProtocol
import CairnQuery

/// What a run of archived changes does to the documents of one collection, with one entry for each document.
struct NetChanges: Sendable {
    private enum Fate {
        case deleted
        /// - Parameter replacesOther: whether a document of that `_id` was deleted before. In a capped collection this
        ///   one comes at the end.
        case inserted(Document, replacesOther: Bool)
        case replaced(Document)
        /// Descriptions of updates of the document that is there.
        case updated([Document])
    }

    /// By `_id`.
    private var fates: [Value: Fate] = [:]
    /// When each insertion came, since a document may come again.
    private var arrivals: [Value: (place: Int, birth: Birth)] = [:]
    private var count = 0

    mutating func add(_ change: ArchiveEvent.Change) {
        count += 1
        switch change {
        case .insert(let document, let birth, _):
            let id = document["_id"] ?? .null
            fates[id] = .inserted(document, replacesOther: fates[id] != nil)
            arrivals[id] = (count, birth)
        case .replace(let document, _): set(document, as: document["_id"] ?? .null)
        case .delete(let id, _): fates[id] = .deleted
        case .update(let id, let description, _):
            switch fates[id] {
            case .inserted(let document, _)?, .replaced(let document)?:
                set(UpdatePatch(description).applied(to: document), as: id)
            case .updated(var descriptions)?:
                // Taken out, so that it grows in place.
                fates[id] = .deleted
                descriptions.append(description)
                fates[id] = .updated(descriptions)
            case nil: fates[id] = .updated([description])
            case .deleted?: break
            }
        case .collection, .dropped, .users, .clock: break
        }
    }

    private mutating func set(_ document: Document, as id: Value) {
        if case .inserted(_, let replacesOther)? = fates[id] {
            fates[id] = .inserted(document, replacesOther: replacesOther)
        } else {
            fates[id] = .replaced(document)
        }
    }

    /// Insertions come last: in a capped collection they would otherwise push out what deletions make room for.
    func write(to target: TargetCollection) async throws {
        var (deleted, updated): ([Value], [Value]) = ([], [])
        var (inserted, replaced): ([(arrival: (place: Int, birth: Birth), document: Document)], [Document]) = ([], [])
        for (id, fate) in fates {
            switch fate {
            case .deleted: deleted.append(id)
            case .inserted(let document, let replacesOther):
                if replacesOther { deleted.append(id) }
                inserted.append((arrivals[id] ?? (0, .unknown), document))
            case .replaced(let document): replaced.append(document)
            case .updated: updated.append(id)
            }
        }
        try await target.delete(deleted)
        try await target.upsert(replaced)
        var patched: Set<Value> = []
        try await target.find(updated) { documents in
            let changed = documents.compactMap { document -> Document? in
                guard let id = document["_id"], case .updated(let descriptions)? = fates[id], !patched.contains(id)
                else { return nil }
                return descriptions.reduce(document) { UpdatePatch($1).applied(to: $0) }
            }
            try await target.upsert(changed)
            patched.formUnion(changed.compactMap { $0["_id"]?.compacted() })
        }
        inserted.sort { $0.arrival.place < $1.arrival.place }
        // An interrupted run may have inserted some, as they were at another version.
        try await target.upsert(
            try await target.insert(inserted.map(\.document), births: inserted.map(\.arrival.birth)))
    }
}
