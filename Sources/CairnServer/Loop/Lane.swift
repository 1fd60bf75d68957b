import CairnBSON
import CairnReplica
import CairnSharding
import CairnWire

/// What steps have in common that wait behind each other in a loop's backlog.
///
/// A herd is many clients that run one line of a program. So requests are told apart by command, by collection, and by
/// whether they ask for an `_id`.
enum Lane: Hashable {
    /// Messages that have not been looked at: those of routing clients, and those that are too long for a glance.
    case arrivals
    /// Those that came behind another one of their connection.
    case pipelined
    /// What other threads have found.
    case results
    /// Tasks of the node itself, and of long messages.
    case tasks
    case command(String, database: String, collection: BSONString?, isByID: Bool)
    case groupRead(GroupOperation, CollectionID, isByID: Bool)

    /// A message up to this length is read in about the time that it took to fetch it from its socket.
    static let glanceBytesMax = 1 << 10

    /// The lane of a message that is not begun yet. If all waited in one, a single request would be behind a herd.
    init(of message: ArraySlice<UInt8>, _ commands: CommandTable) {
        guard max(message.count, OpCompressed.announcedByteCount(in: message) ?? 0) <= Self.glanceBytesMax,
            case .request(let request)? = try? ClientMessage(parsing: message, commands)
        else {
            self = .arrivals
            return
        }
        self.init(request)
    }

    init(_ request: ClientRequest) {
        let subject = request.name == "getMore" ? request.body["collection"] : request.body.first?.value
        let collection: BSONString? = if case .string(let name)? = subject { name } else { nil }
        // Nobody has checked the names yet, and they are hashed for each step.
        guard request.name.utf8.count + request.database.utf8.count + (collection?.utf8.count ?? 0) <= 1 << 10 else {
            self = .tasks
            return
        }
        self = .command(
            request.name, database: request.database, collection: collection, isByID: request.body.asksForID)
    }

    init(_ request: GroupRequest) {
        self = .groupRead(request.operation, request.collection, isByID: request.body.asksForID)
    }

    /// Whether its steps are of one kind, so that a new one has no reason to overtake them.
    var isOfOneKind: Bool {
        switch self {
        case .command, .groupRead: true
        case .arrivals, .pipelined, .results, .tasks: false
        }
    }
}
