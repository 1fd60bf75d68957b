import CairnBSON

/// Who may give a command. Every command declares it.
package enum Access: Sendable {
    /// Whoever is connected: drivers ask it before they log in.
    case anyone
    /// Whoever is logged in, with whichever rights. What it touches is the caller's own.
    case anyUser
    /// Who may do all of these on the collection that the command's own field names.
    case collection(Actions)
    /// Who may do all of these on its database.
    case database(Actions)
    /// Who may do all of these on the cluster.
    case cluster(Actions)
    /// It depends on the arguments. The rule says no to what it cannot read.
    case rule(@Sendable (Demand) -> Bool)

    package func isGranted(_ demand: Demand) -> Bool {
        switch self {
        case .anyone, .anyUser: true
        case .collection(let actions): demand.isAllowed(actions)
        case .database(let actions): demand.rights.allow(actions, on: demand.database)
        case .cluster(let actions): demand.rights.allow(onCluster: actions)
        case .rule(let rule): demand.isUnambiguous && rule(demand)
        }
    }
}

/// A command and the user who gives it.
package struct Demand {
    package let account: Account
    package let database: BSONString
    package let body: Document
    private let sequences: [(name: String, documents: [Document])]

    package init(
        by account: Account, database: BSONString, body: Document,
        sequences: [(name: String, documents: [Document])] = []
    ) {
        self.account = account
        self.database = database
        self.body = body
        self.sequences = sequences
    }

    package var rights: Rights { account.rights }

    /// The value of the command's own field.
    package var argument: Value? { body.first?.value }

    /// Whether the actions are allowed on the collection that the command's own field names.
    package func isAllowed(_ actions: Actions) -> Bool { isAllowed(actions, on: argument) }

    /// The same for another collection of the command's database.
    package func isAllowed(_ actions: Actions, on name: Value?) -> Bool {
        name?.asString.map { rights.allow(actions, on: database, $0) } ?? false
    }

    /// The same for `database.collection`.
    package func isAllowed(_ actions: Actions, onFullName name: Value?) -> Bool {
        Self.split(name).map { rights.allow(actions, on: $0.database, $0.collection) } ?? false
    }

    package static func split(_ fullName: Value?) -> (database: BSONString, collection: BSONString)? {
        guard let bytes = fullName?.asString?.utf8, let dot = bytes.firstIndex(of: UInt8(ascii: ".")) else {
            return nil
        }
        return (BSONString(utf8: bytes[..<dot]), BSONString(utf8: bytes[(dot + 1)...]))
    }

    /// The documents of an array of the body, or of the sequence that stands for it.
    package func documents(_ name: String) -> [Document] {
        sequences.first { $0.name == name }?.documents ?? body[name]?.asArray?.map { $0.asDocument ?? Document() } ?? []
    }

    /// Whether no field is there twice. Otherwise a rule might read one of them, and the command the other.
    fileprivate var isUnambiguous: Bool {
        // No command has so many fields, and the search stays short.
        let fieldsMax = 64
        var names = sequences.map { BSONString($0.name) }
        names.reserveCapacity(16)
        for element in body {
            guard names.count < fieldsMax, !names.contains(element.name) else { return false }
            names.append(element.name)
        }
        return true
    }
}
