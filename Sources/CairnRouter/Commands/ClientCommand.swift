import CairnQuery
import CairnBSON
import CairnProtocol
import CairnSecurity

/// A command as a driver sent it, taken out of its message.
public struct ClientCommand: Sendable {
    /// The name of the body's first field, which names the command.
    public let name: String
    /// Nil when groups answer no command of that name.
    package let declaration: RoutedCommand?
    public var database: String
    public var body: Document
    /// Document sequences (OP_MSG sections of kind 1), which stand for arrays of the body.
    public var sequences: [(name: String, documents: [Document])]
    /// `lsid` and `txnNumber`, when the driver numbered a write so that it may be repeated.
    public var session: SessionStamp?
    /// The documents of an insert that cannot be read, by their places, in which empty ones stand.
    public var unreadable: [Int: QueryError] = [:]
    /// True if the reply goes into a dump, which MongoDB has to be able to restore.
    package var isForDump = false
    /// The stamp of an earlier try whose client numbered nothing; see ``FastPathOutcome/startOver(_:)``.
    var routersStamp: SessionStamp?
    /// When to give up, by ``Scheduler/nanoseconds``; nil means the router's usual time from now.
    public var deadline: UInt64?

    /// See ``CommandContext/account``.
    package private(set) var account: Account?
    /// What the command may reach; nil where nobody is held to rights, and for a command that the router gives itself.
    var clearance: Clearance?
    /// Who is logged in, held to its rights or not. ``Router/run(_:)`` makes ``session`` that user's, and clears this.
    var sessionOwner: Account?

    /// Deadline, session and transaction while the command runs; ``Router/run(_:)`` sets them.
    var context = CommandContext.endless

    public init(
        name: String, database: String, body: Document, sequences: [(name: String, documents: [Document])] = [],
        session: SessionStamp? = nil, deadline: UInt64? = nil
    ) {
        self.init(
            RoutedCommand.named(name), name: name, database: database, body: body, sequences: sequences,
            session: session)
        self.deadline = deadline
    }

    private init(
        _ declaration: RoutedCommand?, name: String, database: String, body: Document,
        sequences: [(name: String, documents: [Document])], session: SessionStamp?
    ) {
        self.declaration = declaration
        self.name = name
        self.database = database
        self.body = body
        self.sequences = sequences
        self.session = session
    }

    /// A command that the router gives itself as a part of another.
    init(
        name: String, database: String, body: Document, sequences: [(name: String, documents: [Document])] = [],
        _ context: CommandContext
    ) {
        self.init(name: name, database: database, body: body, sequences: sequences, deadline: context.deadline)
        self.context = context
        account = context.account
    }

    /// Attributes the command to a user.
    ///
    /// - Parameter clearance: nil when the user's rights do not bound it. The session is the same either way: while a
    ///   cluster is being closed, a write may be tried again on a node that has another mode.
    package mutating func attribute(to user: Account?, within clearance: Clearance?) {
        self.clearance = clearance
        account = clearance?.account
        sessionOwner = account ?? user
    }

    /// Reads name, `lsid` and `txnNumber` out of an OP_MSG's body.
    ///
    /// - Parameter database: the one on which rights were checked.
    /// - Throws: what MongoDB says to a body without a command or a database.
    package init(
        _ declaration: RoutedCommand, database: String, body: Document,
        sequences: [(name: String, documents: [Document])]
    ) throws(QueryError) {
        guard let first = body.first else {
            throw QueryError(.commandNotFound, "a command needs a name, and this one has no field")
        }
        guard try body.string("$db") != nil else {
            throw QueryError(.missingRequiredField, "OP_MSG requests require a $db argument")
        }
        let body = body.withoutNulls { field in
            // The command's own field stays, whatever it holds.
            declaration.specification.fields.dropFirst().first { field.isNamed($0.name) }?.kind
                ?? DeclaredField.generic[field.name.string]?.kind
        }
        self.init(
            declaration, name: first.name.string, database: database, body: body, sequences: sequences,
            session: try ClientCommand.session(in: body))
    }

    /// The collection that the command names in its first field.
    func namespace() throws(QueryError) -> Namespace { try reach(Namespace(database: database, collection: ownName())) }

    /// The collection of a command whose first field is `database.collection`.
    func fullNamespace() throws(QueryError) -> Namespace { try reach(Namespace(parsing: ownName())) }

    private func ownName() throws(QueryError) -> String {
        guard let name = try body.string(name) else {
            throw QueryError(.invalidNamespace, "collection name has invalid type")
        }
        return name
    }

    /// The documents of an array of the body, or of the sequence that stands for it.
    func documents(in field: String) throws(QueryError) -> [Document] {
        if let sequence = sequences.first(where: { $0.name == field }) { return sequence.documents }
        guard let list = try body.list(field) else { throw .missing("\(name).\(field)") }
        return try list.documents(of: field)
    }

    /// The session as its client calls it.
    package var sessionID: Binary? { body["lsid"]?.asDocument?["id"]?.asBinary }

    /// The number of statements of a write; 0 for other commands.
    var statementCount: Int {
        guard let field = declaration?.specification.statementsField else { return 0 }
        return sequences.first { $0.name == field }?.documents.count ?? body[field]?.asArray?.count ?? 0
    }

    var byteCount: Int { sequences.reduce(body.byteCount) { $0 + $1.documents.byteCount } }

    /// - Throws: code 72 when a driver has numbered a statement about many documents.
    func refuseNumber(for what: String) throws(QueryError) {
        guard body["txnNumber"] != nil, !isInTransaction else { return }
        throw QueryError(.invalidOptions, "Cannot use (or request) retryable writes with \(what)")
    }

    /// The stamp of a write that may be repeated; nil for commands that are not numbered.
    public static func session(in body: Document) throws(QueryError) -> SessionStamp? {
        guard let number = try body.integer("txnNumber") else { return nil }
        guard case .document(let session)? = body["lsid"], case .binary(let id)? = session["id"],
            let stamp = SessionStamp(session: id.data, transactionNumber: number)
        else { throw QueryError(.invalidOptions, "Transaction number requires a session ID to also be specified") }
        return stamp
    }
}
