import CairnBSON
import CairnBase
import CairnProtocol
import CairnSecurity

/// What holds for all the work of one command: how long it may take, whose write it is, which moment it reads.
///
/// Every function that asks a group takes one and hands it on. The command's task is its interruption: whoever cancels
/// the task ends the command.
struct CommandContext: Sendable {
    /// When to give up, by ``Scheduler/nanoseconds``.
    var deadline: UInt64
    /// The deadline that the client has set itself. Without one, work goes on for as long as it goes forward.
    var limit: UInt64?
    /// The client's number for a write that it may send again.
    var session: SessionStamp?
    /// The user, where users are held to their rights. The server has checked the rights before.
    var account: Account?
    /// The version at which groups are read; nil for one that the read chooses.
    var readVersion: Version?
    /// The transaction that the command is a part of, or the snapshot that it reads at.
    var transaction: RouterTransaction?
    /// Hears of the changes of a command that writes documents.
    var operationTime: OperationTime?

    /// A context without a deadline, for work that no client waits for, and for steps that are bounded by their size.
    static let endless = CommandContext(deadline: .max)

    /// This context for a command of unbounded size, which only its client's `maxTimeMS` ends.
    var withoutDefaultDeadline: CommandContext {
        var context = self
        if limit == nil { context.deadline = .max }
        return context
    }

    /// A context for the router's own reads on behalf of the command: its deadline, and no session or transaction.
    var deadlineOnly: CommandContext { CommandContext(deadline: deadline, limit: limit) }

    /// This context, ending at `end` at the latest.
    func ending(by end: UInt64) -> CommandContext {
        var context = self
        context.deadline = min(deadline, end)
        return context
    }

    /// This context, reading at `version`.
    func reading(at version: Version) -> CommandContext {
        var context = self
        context.readVersion = version
        return context
    }

    /// The transaction that may write; nil in a snapshot read.
    var clientsTransaction: RouterTransaction? { transaction?.isClients == true ? transaction : nil }

    /// - Throws: code 11601 when the command was killed or its client is gone.
    func checkInterruption() throws(QueryError) {
        if Task.isCancelled { throw .interruption }
    }
}

extension GroupCaller {
    /// The context of a client's command that is about to begin.
    func context(
        of command: ClientCommand, _ specification: CommandSpecification
    ) throws(QueryError) -> CommandContext {
        let deadline = if let given = command.deadline { given } else { try deadline(of: command, specification) }
        let isLimited = command.body["maxTimeMS"]?.isTruthy == true
        return CommandContext(
            deadline: deadline, limit: isLimited ? deadline : nil, session: command.session, account: command.account)
    }

    /// When to give up a command that is about to begin.
    private func deadline(of command: ClientCommand, _ specification: CommandSpecification) throws(QueryError) -> UInt64
    {
        let now = clock.nanoseconds
        if let limit = try command.body.count("maxTimeMS"), limit > 0, specification.timeLimit != .awaitsData {
            return now &+ UInt64(limit) &* 1_000_000
        }
        guard specification.timeLimit == .usual else { return .max }
        return now + options.commandNanoseconds + UInt64(command.statementCount) * options.statementNanoseconds
            + UInt64(command.byteCount) * options.byteNanoseconds
    }

    /// A context for one step of the router's own work, with a command's default time from now.
    var ownStep: CommandContext { CommandContext(deadline: clock.nanoseconds + options.commandNanoseconds) }

    /// A context for one of many steps of a command. A step's writes are the router's, so they do not carry the
    /// client's number.
    func step(of command: CommandContext) -> CommandContext {
        command.limit.map { CommandContext(deadline: $0, limit: $0) } ?? ownStep
    }
}
