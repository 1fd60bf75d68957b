import CairnBSON
import CairnProtocol
import CairnRouter
import CairnScheduling
import CairnWire

// A burst is many clients that run one line of a program. So requests get their lanes by command, by collection, and by
// whether they ask for an `_id`.
extension Lane {
    /// A message up to this length is parsed in about the time that it took to fetch it from its socket.
    static let classifiedBytesMax = 1 << 10

    /// The lane of a message that is not begun yet. If all waited in one, a single request would be behind a burst.
    init(of message: ArraySlice<UInt8>, _ commands: CommandTable) {
        guard max(message.count, OpCompressed.announcedByteCount(in: message) ?? 0) <= Self.classifiedBytesMax,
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
        self.init(hashing: request.name, request.database, collection, request.body.asksForID)
    }

    init(_ request: GroupRequest) { self.init(hashing: request.operation, request.collection, request.body.asksForID) }

    private init<each Part: Hashable>(hashing parts: repeat each Part) {
        var hasher = Hasher()
        repeat hasher.combine(each parts)
        self = .requests(hasher.finalize())
    }
}

extension Document {
    /// Whether the filter of a read's body begins with a plain `_id`.
    fileprivate var asksForID: Bool {
        guard case .document(let filter)? = self["filter"], let first = filter.first else { return false }
        return first.isNamed("_id") && first.type != .document
    }
}
