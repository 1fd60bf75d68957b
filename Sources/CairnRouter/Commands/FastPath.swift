import CairnBSON

/// What became of a command on the fast path.
///
/// The fast path is the first step of every command. It takes those that need one request about a collection that the
/// router knows, which most commands do: an insert of one document, a find or an update of one that its `_id` names,
/// any find and most pipelines where one group has the whole collection, and one sorted page where several have it.
/// They need no task, and wait only in the request that is under way. Of a transaction's statements it takes those
/// about one document.
public enum FastPathOutcome: Sendable {
    /// The whole reply for the client.
    case reply(Document)
    /// The catalog has changed, or there is more to it: carry this command out with ``Router/run(_:)``.
    case startOver(ClientCommand)

    /// An error becomes the same reply as on the general path, to which a stale map is left.
    init(of command: ClientCommand, failingWith error: QueryError, _ context: CommandContext) {
        var again = command
        again.deadline = context.deadline
        self = error.isStale ? .startOver(again) : .reply(Reply.error(error, of: command))
    }
}

/// Gives up a read on the fast path. A write has none: what becomes of it is not for the router to say.
final class Cancellation {
    /// Ends the read, and what its group does for it, with error 11601; nil once it has ended.
    var action: (() -> Void)?
}

extension ClientCommand {
    /// Whether a field is one that drivers add to any command, and that asks nothing of the fast path.
    func isRoutine(_ field: BSONString) -> Bool {
        switch field {
        case "$db", "lsid", "txnNumber", "$clusterTime": true
        case "autocommit", "startTransaction", "readConcern": context.transaction != nil
        default: false
        }
    }
}
