import CairnQuery
import CairnBSON
import CairnRouter
import CairnSecurity
import CairnWire

/// One command of a client, as it came.
struct Invocation {
    let name: String
    let database: String
    let body: Document
    let sequences: [OpMsg.Sequence]
    let connection: ClientConnection

    /// The value of the command's own field: a collection name, a number, or nothing of interest.
    var argument: Value? { body[name] }
}

/// A command as a node knows it: what is declared about it, and where it is carried out.
final class Command: Sendable {
    enum Action: Sendable {
        /// Answered by this node alone.
        case local(@Sendable (Invocation, isolated NodeLoop) async throws -> Document)
        /// Routed to the groups that own the data.
        case routed(RoutedCommand)
        /// Handed to one group. Calls of a connection say which group they are for and may overtake each other.
        case groupCall
    }

    let specification: CommandSpecification
    let action: Action
    let fields: CommandFields
    /// What the audit log calls it; nil for a command that it has only when it is refused.
    let audit: AuditEvent.Kind?
    /// Its place in the ``CommandTable``.
    let number: Int

    init(_ specification: CommandSpecification, _ action: Action, audit: AuditEvent.Kind? = nil, number: Int = 0) {
        self.number = number
        self.audit = audit
        self.specification = specification
        self.action = action
        fields = CommandFields(specification)
    }

    static func local(
        _ specification: CommandSpecification,
        _ run: @escaping @Sendable (Invocation, isolated NodeLoop) async throws -> Document
    ) -> Command {
        Command(specification, .local(run))
    }

    /// A command of MongoDB that is refused by its name, with what to do instead.
    static func refused(_ name: String, _ advice: String, _ access: Access) -> Command {
        .local(
            CommandSpecification(
                [DeclaredField(name)], help: "is refused: \(advice)", effect: .reads, access: access,
                traits: [.openFields, .mayWrite])
        ) { _, _ in throw QueryError(.commandNotSupported, "\(name) is not supported: \(advice)") }
    }

    var name: String { specification.name }
    var help: String { specification.help }
    var isWrite: Bool { specification.effect == .writes }
    var isRouted: Bool { if case .routed = action { true } else { false } }

    /// All names by which clients may give it. A node's own commands may be written in lower case.
    var spellings: Set<String> {
        let declared = Set([name] + specification.aliases)
        return if case .local = action { declared.union([name.lowercased()]) } else { declared }
    }
}

/// Every command that a node knows, by each of its spellings.
struct CommandTable: Sendable {
    let commands: [Command]
    private let byName: NameTable<Command>

    /// - Parameter includesTestCommands: whether commands that break things on purpose are among them.
    init(includesTestCommands: Bool = false) {
        func routed(_ list: [RoutedCommand]) -> [Command] { list.map { Command($0.specification, .routed($0)) } }
        // The kind is for those of a list that administer something.
        let lists: [([Command], AuditEvent.Kind?)] = [
            (HelloCommand.all + LoginCommands.all + SessionCommands.all + GroupCallCommand.all, nil),
            (UserCommands.all + MergeUsersCommand.all, .user), (NodeCommands.all, .member), (KeyCommands.all, .key),
            (DiagnosticCommands.all + OperationCommands.all + ClusterCommands.all + ProfileCommand.all, .server),
            (
                ServerParameters.commands + InventoryCommands.all + (includesTestCommands ? FailPointCommand.all : []),
                .server
            ),
            (
                routed(RoutedCommand.reads + RoutedCommand.writes + RoutedCommand.reports + RoutedCommand.transactions),
                nil
            ),
            (routed(RoutedCommand.collections), .collection), (routed(RoutedCommand.indexes), .index),
            (routed(RoutedCommand.backups) + ShardedClusterCommands.all + ReplicaSetCommands.all, .server),
        ]
        commands = lists.flatMap { list, kind in list.map { (command: $0, kind: kind) } }.enumerated().map {
            number, entry in
            let specification = entry.command.specification
            return Command(
                specification, entry.command.action, audit: specification.effect == .administers ? entry.kind : nil,
                number: number)
        }
        byName = NameTable(commands.flatMap { command in command.spellings.map { ($0, command) } })
    }

    subscript(name: BSONString) -> Command? { byName[name] }
}
