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

    /// What the command may reach; nil when it may not be given.
    package func clearance(for demand: Demand) -> Clearance? {
        isGranted(demand) ? Clearance(account: demand.account, resources: demand.cleared) : nil
    }

    package func isGranted(_ demand: Demand) -> Bool {
        switch self {
        case .anyone, .anyUser: true
        case .collection(let actions): demand.isAllowed(actions)
        case .database(let actions): demand.rights.allow(actions, on: demand.database)
        case .cluster(let actions): demand.rights.allow(onCluster: actions)
        case .rule(let rule): rule(demand)
        }
    }
}

/// A command and the user who gives it. It notes each collection on which it is asked for a right that the user has.
///
/// - Precondition: no field of the command is there twice.
package final class Demand {
    package let account: Account
    package let database: BSONString
    package let body: Document
    private let sequences: [(name: String, documents: [Document])]
    fileprivate var cleared: Set<Resource> = []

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
        name?.asString.map { isAllowed(actions, on: database, $0) } ?? false
    }

    /// The same for `database.collection`.
    package func isAllowed(_ actions: Actions, onFullName name: Value?) -> Bool {
        Self.split(name).map { isAllowed(actions, on: $0.database, $0.collection) } ?? false
    }

    /// The same for a collection of any database.
    package func isAllowed(_ actions: Actions, on database: BSONString, _ collection: BSONString) -> Bool {
        guard rights.allow(actions, on: database, collection) else { return false }
        cleared.insert(.collection(database: database, collection))
        return true
    }

    /// Whether a command that this one carries may be given. What that may reach, this one may.
    package func isGranted(_ access: Access, forInner body: Document) -> Bool {
        let inner = Demand(by: account, database: database, body: body)
        guard access.isGranted(inner) else { return false }
        cleared.formUnion(inner.cleared)
        return true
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
}
