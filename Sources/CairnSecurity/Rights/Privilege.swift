import CairnBSON

/// What a privilege is about. Names are compared by their bytes, as the catalog compares them.
package enum Resource: Hashable, Sendable {
    /// Nodes and the cluster, and no data.
    case cluster
    /// The cluster and every collection, those of the system too.
    case everything
    /// All databases but `config` and `local`, with their ordinary collections.
    case databases
    /// One database with its ordinary collections: those that do not begin with `system.`.
    case database(BSONString)
    /// The collections of one name in all databases.
    case collections(BSONString)
    case collection(database: BSONString, BSONString)

    /// Reads `{cluster: true}`, `{anyResource: true}` or `{db, collection}`, where an empty name stands for all.
    init(parsing document: Document) throws(QueryError) {
        let count = document.reduce(0) { count, _ in count + 1 }
        if count == 1, document["cluster"]?.asBool == true {
            self = .cluster
        } else if count == 1, document["anyResource"]?.asBool == true {
            self = .everything
        } else if count == 2, let database = document["db"]?.compacted().asString,
            let collection = document["collection"]?.compacted().asString
        {
            self =
                switch (database.isEmpty, collection.isEmpty) {
                case (true, true): .databases
                case (false, true): .database(database)
                case (true, false): .collections(collection)
                case (false, false): .collection(database: database, collection)
                }
        } else {
            throw QueryError(
                .badValue, "a resource is {db: <name>, collection: <name>}, {cluster: true} or {anyResource: true}")
        }
    }

    var document: Document {
        switch self {
        case .cluster: ["cluster": true]
        case .everything: ["anyResource": true]
        case .databases: ["db": "", "collection": ""]
        case .database(let name): ["db": .string(name), "collection": ""]
        case .collections(let name): ["db": "", "collection": .string(name)]
        case .collection(let database, let name): ["db": .string(database), "collection": .string(name)]
        }
    }

    /// The one database that it lies in; nil when it reaches beyond one.
    package var database: BSONString? {
        switch self {
        case .database(let name), .collection(let name, _): name
        case .cluster, .everything, .databases, .collections: nil
        }
    }
}

/// Actions that are allowed on a resource.
package struct Privilege: Hashable, Sendable {
    package let resource: Resource
    package var actions: Actions

    package init(_ resource: Resource, _ actions: Actions) {
        self.resource = resource
        self.actions = actions
    }

    /// Reads `[{resource, actions: [names]}]`.
    package static func list(_ value: Value?) throws(QueryError) -> [Privilege] {
        guard let list = value?.asArray else { throw QueryError(.badValue, "'privileges' must be an array") }
        var privileges: [Privilege] = []
        for item in list {
            guard let resource = item.asDocument?["resource"]?.asDocument,
                let names = item.asDocument?["actions"]?.asArray
            else { throw QueryError(.badValue, "a privilege is {resource: <resource>, actions: [<name>, …]}") }
            var actions: Actions = []
            for name in names {
                guard let action = name.stringValue.flatMap(Action.init(name:)) else {
                    throw QueryError(.badValue, "Unrecognized action privilege string: \(name)")
                }
                actions.insert(action)
            }
            privileges.append(Privilege(try Resource(parsing: resource), actions))
        }
        return privileges.merged
    }
}

extension [Privilege] {
    /// One privilege for each resource that has actions, in the order in which the resources come first.
    var merged: [Privilege] {
        var places: [Resource: Int] = [:]
        var result: [Privilege] = []
        for privilege in self where !privilege.actions.isEmpty {
            if let place = places[privilege.resource] {
                result[place].actions = result[place].actions + privilege.actions
            } else {
                places[privilege.resource] = result.count
                result.append(privilege)
            }
        }
        return result
    }

    package var value: Value {
        .list(
            map { ["resource": .document($0.resource.document), "actions": .list($0.actions.names.map { .text($0) })] })
    }
}

extension Value {
    static func list(_ values: [Value]) -> Value { .array(BSONArray(values)) }
}
