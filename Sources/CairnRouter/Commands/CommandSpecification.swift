import CairnQuery
import CairnBSON
import CairnProtocol
import CairnSecurity

/// All that is known about one command beside what it does.
///
/// The checks of its fields, its deadline, `listCommands`, the profiler, `top`, the counters and the manual's table go
/// by this, so a new command is one declaration: a ``RoutedCommand`` where groups answer it, else the server's
/// `Command`.
package struct CommandSpecification: Sendable {
    package enum Effect: Sendable {
        case reads
        /// Changes documents. A driver may number it and send it again, and it goes on when its client has left.
        case writes
        /// Changes collections, indexes, sessions, a node or the cluster.
        case administers
    }

    package enum TimeLimit: Sendable {
        /// ``RouterOptions/commandNanoseconds``, and more for each statement and byte.
        case usual
        /// Goes on while there is something to read and somebody who waits for it. A group that does not answer is
        /// given up after the usual time all the same.
        case none
        /// The same, and its `maxTimeMS` is no limit: it says how long to wait for documents to come.
        case awaitsData
    }

    /// How the profiler, `top` and `opcounters` class it, by the profiler's names.
    package enum Kind: String, CaseIterable, Sendable {
        case query, getmore, insert, update, remove, command
    }

    /// Where its reply says how many documents it was about, for `serverStatus`.
    package enum Tally: Sendable {
        case none, cursor, inserted, modified, deleted, bulkCounts, lastErrorObject
    }

    /// Where it names the collection that it is about.
    package enum Subject: Sendable {
        /// In its own field, if that is a string.
        case ownField
        case field(String)
        /// In the command that is the value of its own field.
        case innerCommand
    }

    package struct Traits: OptionSet, Sendable {
        package let rawValue: UInt16

        package init(rawValue: UInt16) { self.rawValue = rawValue }

        /// Version 1 of the Stable API has it.
        package static let stable = Traits(rawValue: 1 << 0)
        /// Unknown fields are passed over: its fields are the names of what it asks for, or drivers of every age send
        /// it before they know what they talk to.
        package static let openFields = Traits(rawValue: 1 << 1)
        /// It runs on the database `admin` only.
        package static let adminOnly = Traits(rawValue: 1 << 2)
        /// It may stand in a transaction, as in MongoDB.
        package static let transactional = Traits(rawValue: 1 << 3)
        /// It takes a view for a collection.
        package static let readsViews = Traits(rawValue: 1 << 4)
        /// It finds documents by a plan, which the profiler asks for.
        package static let planned = Traits(rawValue: 1 << 5)
        /// The profiler passes it over: it waits on purpose, or is no use of the database.
        package static let unprofiled = Traits(rawValue: 1 << 6)
        /// Its fields hold a password or a proof of one. Reports and logs show its name alone.
        package static let secret = Traits(rawValue: 1 << 7)
        /// It reads, and takes a write concern for the stages that write.
        package static let mayWrite = Traits(rawValue: 1 << 8)
    }

    /// In the order in which they are documented. The first is the command's own, and gives it its name.
    package let fields: [DeclaredField]
    /// Older spellings of its name.
    package let aliases: [String]
    /// What `listCommands` says of it.
    package let help: String
    package let effect: Effect
    package let access: Access
    package let traits: Traits
    package let timeLimit: TimeLimit
    /// The field with its statements, of which it may have ``WriteCommand/statementsMax``.
    package let statementsField: String?
    package let kind: Kind
    package let tally: Tally
    package let subject: Subject

    package var name: String { fields[0].name }

    package init(
        _ fields: [DeclaredField], aliases: [String] = [], help: String, effect: Effect, access: Access,
        traits: Traits = [], timeLimit: TimeLimit = .usual, statementsField: String? = nil, kind: Kind = .command,
        tally: Tally = .none, subject: Subject = .ownField
    ) {
        self.fields = fields
        self.aliases = aliases
        self.help = help
        self.effect = effect
        self.access = access
        self.traits = traits
        self.timeLimit = timeLimit
        self.statementsField = statementsField
        self.kind = kind
        self.tally = tally
        self.subject = subject
    }

    /// Whether a field is one of its own, or one that any command may have.
    func takes(_ field: String) -> Bool { DeclaredField.generic[field] != nil || fields.contains { $0.name == field } }

    /// - Throws: code 13 when it may not run on that database.
    package func check(database: String) throws(QueryError) {
        guard traits.contains(.adminOnly), database != "admin" else { return }
        throw QueryError(.unauthorized, "\(name) may only be run against the admin database.")
    }

    /// The collection that a command of this kind is about; nil for none.
    package func collection(of body: Document) -> String? {
        let own = body.first?.value
        let named: Value? =
            switch subject {
            case .ownField: own
            case .field(let name): body[name]
            case .innerCommand: own?.asDocument?.first?.value
            }
        return named?.stringValue
    }
}
