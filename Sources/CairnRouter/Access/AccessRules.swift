import CairnBSON
import CairnSecurity

/// Who may give the commands whose needs depend on their arguments, by MongoDB's "Required Access".
extension Access {
    // MARK: Writes

    static let inserting = rule { $0.isAllowed([.insert] + bypassing($0)) }

    static let updating = rule { demand in
        let needed = [.update] + bypassing(demand)
        // Most who may update may insert too, and then nobody has to look at the statements.
        return demand.isAllowed(needed + [.insert])
            || demand.isAllowed(needed) && !demand.documents("updates").contains { $0.says("upsert") }
    }

    static let findingAndModifying = rule { demand in
        let change: Actions =
            demand.body.says("remove") ? [.remove] : demand.body.says("upsert") ? [.update, .insert] : [.update]
        let update: Actions = demand.body["update"] == nil ? [] : [.update]
        return demand.isAllowed([.find] + change + update + bypassing(demand))
    }

    static let writingInBulk = rule { demand in
        let (names, extra) = (demand.documents("nsInfo").map { $0["ns"] }, bypassing(demand))
        if !names.isEmpty, names.allSatisfy({ demand.isAllowed([.insert, .update, .remove] + extra, onFullName: $0) }) {
            return true
        }
        let operations = demand.documents("ops")
        return !operations.isEmpty
            && operations.allSatisfy { operation in
                guard let own = operation.first, let place = own.value.asInt64Exactly,
                    (0..<Int64(names.count)).contains(place)
                else { return false }
                let needed: Actions =
                    switch own.name {
                    case "insert": [.insert]
                    case "update": operation.says("upsert") ? [.update, .insert] : [.update]
                    default: [.remove]
                    }
                return demand.isAllowed(needed + extra, onFullName: names[Int(place)])
            }
    }

    static func bypassing(_ demand: Demand) -> Actions {
        demand.body.says("bypassDocumentValidation") ? [.bypassDocumentValidation] : []
    }

    // MARK: Reads

    static let aggregating = rule { PipelineAccess($0).allows($0.body["pipeline"], over: $0.argument) }

    /// What the explained command needs. Explaining a write with statistics finds its documents.
    static let explaining = rule { demand in
        guard let inner = demand.argument?.asDocument, let name = inner.first?.name.string,
            let specification = RoutedCommand.named(name)?.specification, specification.traits.contains(.planned)
        else { return false }
        return demand.isGranted(specification.access, forInner: inner)
    }

    /// For a command whose own field is `database.collection`.
    static func fullName(_ actions: Actions) -> Access { rule { $0.isAllowed(actions, onFullName: $0.argument) } }

    static let listingDatabases = rule {
        $0.body["authorizedDatabases"]?.isTruthy ?? true || $0.rights.allow(onCluster: [.listDatabases])
    }

    static let listingCollections = rule {
        $0.rights.allow([.listCollections], on: $0.database)
            || $0.body.says("authorizedCollections") && $0.body.says("nameOnly") && $0.rights.touch($0.database)
    }

    // MARK: The catalog

    static let creating = rule { demand in
        guard demand.body["viewOn"] == nil else {
            return demand.isAllowed([.createCollection]) && mayDefineView(demand)
        }
        return (demand.isAllowed([.createCollection]) || demand.isAllowed([.insert]))
            && (!demand.body.says("capped") || demand.isAllowed([.convertToCapped]))
    }

    static let modifying = rule { demand in
        demand.isAllowed([.collMod])
            && (demand.body["viewOn"] == nil && demand.body["pipeline"] == nil || mayDefineView(demand))
    }

    /// A reader of a view needs no right on what is below it. So whoever may read the view, and defines it, has to have
    /// these rights, and has to name both halves of the definition.
    private static func mayDefineView(_ demand: Demand) -> Bool {
        guard demand.isAllowed([.find]) else { return true }
        let isNew = demand.body.first?.name == "create"
        let pipeline = demand.body["pipeline"]
        guard pipeline != nil || isNew, demand.isAllowed([.find], on: demand.body["viewOn"])
        else { return false }
        return PipelineAccess(demand).allows(pipeline, over: demand.body["viewOn"])
    }

    static let renaming = rule { demand in
        guard let from = Demand.split(demand.argument), let to = Demand.split(demand.body["to"]) else { return false }
        func source(_ actions: Actions) -> Bool { demand.isAllowed(actions, on: from.database, from.collection) }
        func target(_ actions: Actions) -> Bool { demand.isAllowed(actions, on: to.database, to.collection) }
        guard !demand.body.says("dropTarget") || target([.dropCollection]) else { return false }
        // A new name must not let anybody read what it could not read under the old one.
        let isPlain = from.database == to.database && demand.rights.allow([.renameCollectionSameDB], on: from.database)
        // The right on the database stands for both names, which need none of their own.
        return isPlain && source([]) && target([]) && (source([.find]) || !target([.find]))
            || source([.find, .dropCollection]) && target([.insert, .createIndex])
    }

    static let cloning = rule {
        $0.isAllowed([.find]) && $0.isAllowed([.insert, .createIndex, .convertToCapped], on: $0.body["toCollection"])
    }

    static let enablingSharding = rule { demand in
        demand.argument?.asString.map { demand.rights.allow([.enableSharding], on: $0) } ?? false
    }
}

extension Document {
    /// Whether any field of that name is true.
    func says(_ name: String) -> Bool { contains { $0.name == name && $0.value.isTruthy } }
}
