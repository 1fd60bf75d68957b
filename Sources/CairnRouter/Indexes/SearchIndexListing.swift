import CairnBSON
import CairnProtocol

/// The search indexes of a collection as clients know them: by a name and an id.
struct SearchIndexListing {
    private let collection: CollectionDescriptor

    init(of collection: CollectionDescriptor) { self.collection = collection }

    /// It stays when the index is changed, and when the collection is renamed or sharded.
    func id(of index: IndexDescriptor) -> Value {
        .text(ObjectID(high: XXH64.hash(collection.uuid + index.name.utf8), low: 0).hex)
    }

    /// Those that have the name and the id, as far as these are given.
    func indexes(name: String?, id: String?) -> [IndexDescriptor] {
        collection.searchIndexes.filter { index in
            name.map { index.searchName?.hasBytes(of: $0) == true } != false
                && id.map { self.id(of: index) == .text($0) } != false
        }
    }

    /// Of `$listSearchIndexes`.
    ///
    /// - Parameter unfinished: the names of the indexes that some group has not filled.
    func documents(name: String?, id: String?, unfinished: Set<BSONString>) -> [Document] {
        indexes(name: name, id: id).map { index in
            let successor = collection.indexes.first { $0.predecessor == index.id }
            let isFilled = !unfinished.contains(BSONString(index.name))
            return [
                "id": self.id(of: index), "name": .text(index.searchName ?? ""), "type": .text(index.traits.name),
                "status": isFilled && successor == nil ? "READY" : "BUILDING", "queryable": .bool(isFilled),
                "latestDefinition": (successor ?? index).options["definition"] ?? .null,
            ]
        }
    }
}
