import CairnBSON
import CairnRouter
import CairnWire

/// A client's message, taken out of whichever envelope it came in. An object, because it goes through many hands and
/// each copy of a value would count references to all that is in it.
final class ClientRequest: Sendable {
    /// As the client spells it.
    let name: String
    /// Nil when there is none of that name.
    let command: Command?
    let database: String
    let body: Document
    let sequences: [OpMsg.Sequence]
    let envelope: ClientEnvelope
    /// See ``UnreadableDocuments``.
    let unreadable: [Int: QueryError]

    /// - Parameters:
    ///   - bytes: the message, unpacked.
    ///   - envelope: what was read of it before.
    /// - Throws: ``WireError``; after any but `document` the connection is of no use.
    fileprivate init(parsing bytes: ArraySlice<UInt8>, in envelope: ClientEnvelope, _ commands: CommandTable)
        throws(WireError)
    {
        self.envelope = envelope
        if envelope.isQuery {
            let query = try OpQuery(parsing: bytes)
            guard let commandDatabase = query.commandDatabase else {
                // Queries of the old protocol on collections ended with MongoDB 5.1.
                throw .unknownOpCode(OpCode.query.rawValue)
            }
            body = query.command
            sequences = []
            unreadable = [:]
            database = commandDatabase
        } else {
            let (message, refused) = try UnreadableDocuments.parse(bytes)
            unreadable = refused
            body = message.body
            sequences = message.sequences
            database = body["$db"]?.stringValue ?? "admin"
        }
        let first = body.first?.name ?? ""
        name = first.string
        command = commands[first]
    }

    /// What drivers send before they know that a server has `OP_MSG`.
    private static let handshake = ["hello", "isMaster", "buildInfo", "saslStart", "saslContinue", "authenticate"]

    /// Holds an `OP_QUERY` to the handshake, and to the one database that its header names.
    func checkEnvelope() throws(QueryError) {
        guard envelope.isQuery else { return }
        guard body["$db"] == nil else { throw QueryError(ErrorCode(40621), "$db is not allowed in OP_QUERY requests") }
        guard !Self.handshake.contains(command?.name ?? "") else { return }
        throw QueryError(ErrorCode(352), "Unsupported OP_QUERY command: \(name). Use a driver that sends OP_MSG")
    }

    /// The body as reports and logs may show it.
    var shownBody: Document {
        guard command?.specification.traits.contains(.secret) == true else { return body }
        return Document().appending(name, body.first?.value ?? .null).appending("$db", .text(database))
    }

    /// The same request with another body.
    init(_ other: ClientRequest, body: Document) {
        name = other.name
        command = other.command
        database = other.database
        sequences = other.sequences
        unreadable = other.unreadable
        envelope = other.envelope
        self.body = body
    }

    /// Looks at the arguments that every command takes, and at the fields and types of those that this one takes.
    func check(as command: Command) throws(QueryError) -> GenericArguments {
        if body.byteCount > Namespace.handledBytesMax { try checkNames() }
        try RepeatedFields.refuse(in: body, sequences, of: body.first?.name ?? "")
        try GenericArguments.checkConcerns(in: body, of: command.specification)
        let generic = try GenericArguments(body)
        try generic.checkStability(of: name, isStable: command.specification.traits.contains(.stable), body)
        try command.fields.check(body, sequences, of: command.name, isStrict: generic.isStrict)
        return generic
    }

    private func checkNames() throws(QueryError) {
        let own = command?.isRouted == true ? body.first?.value : nil
        for name in [own, body["$db"], body["collection"], body["viewOn"], body["to"]] {
            try Namespace.checkLength(name?.asString?.utf8.count ?? 0)
        }
    }

    /// What the application calls itself in the first `hello` of a connection.
    var applicationName: String? {
        body["client"]?.asDocument?["application"]?.asDocument?["name"]?.stringValue
    }

    /// `database.collection` when the command's own field names a collection.
    var namespace: String? {
        if case .string(let collection)? = body.first?.value { "\(database).\(collection)" } else { nil }
    }

    // MARK: - Exhaust

    var isHello: Bool { ["hello", "isMaster", "ismaster"].contains(name) }

    /// The cursor of which the client takes all batches without asking for each.
    var exhaustCursor: Int64? { name == "getMore" && envelope.allowsExhaust ? body["getMore"]?.int64Exactly : nil }

    /// The request that the node puts to itself after `reply`: the same `getMore`, or a `hello` with the topology that
    /// the client knows by then.
    ///
    /// - Returns: nil when the client did not ask for a stream, or `reply` ends it.
    func following(_ reply: Document) -> ClientRequest? {
        guard envelope.allowsExhaust, reply["ok"]?.isTruthy == true else { return nil }
        if exhaustCursor != nil {
            guard let open = reply["cursor"]?.asDocument?["id"]?.int64Exactly, open != 0 else { return nil }
            return self
        }
        guard isHello, body["topologyVersion"] != nil, let version = reply["topologyVersion"] else { return nil }
        var next = body
        next.set("topologyVersion", version)
        return ClientRequest(self, body: next)
    }
}

/// What came of reading a client's message.
enum ClientMessage: Sendable {
    case request(ClientRequest)
    /// The frame is whole, only what is in it is not BSON: the client hears of it, if it listens, and may go on.
    indirect case invalid(ClientEnvelope, BSONError)

    /// - Throws: ``WireError``, after which the connection is of no use.
    init(parsing bytes: ArraySlice<UInt8>, _ commands: CommandTable) throws(WireError) {
        var bytes = bytes
        var compressor: Compressor?
        var header = try MessageHeader(parsing: bytes)
        if header.opCode == OpCode.compressed.rawValue {
            let unpacked = try OpCompressed.unpack(bytes)
            compressor = unpacked.compressor
            bytes = unpacked.message[...]
            header = try MessageHeader(parsing: bytes)
        }
        let envelope = try ClientEnvelope(parsing: bytes, header, compressor: compressor)
        do throws(WireError) { self = .request(try ClientRequest(parsing: bytes, in: envelope, commands)) } catch {
            guard case .document(let problem) = error else { throw error }
            self = .invalid(envelope, problem)
        }
    }

    /// Bytes that are read on the loop, in less than a millisecond; other connections would wait for longer ones.
    static let bytesAtOnce = 256 << 10

    /// Whether a message is read on another thread, by its size before or after it is unpacked.
    static func isLarge(_ bytes: ArraySlice<UInt8>) -> Bool {
        bytes.count > bytesAtOnce || OpCompressed.announcedByteCount(in: bytes).map { $0 > bytesAtOnce } ?? false
    }
}
