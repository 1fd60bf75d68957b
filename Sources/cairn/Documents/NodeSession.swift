import CairnBSON
import CairnClient
import NIOPosix

/// One connection to the first node of an address that takes it. Commands go to that node's router, as a driver's do,
/// so the other nodes need not be reachable from here.
struct NodeSession {
    private let connection: WireConnection

    /// Connects, calls `body`, and disconnects.
    static func open<Result>(_ cluster: ClusterOption, _ body: (NodeSession) async throws -> Result) async throws
        -> Result
    {
        // It says best what is wrong with an address.
        _ = try await cluster.layout()
        let node = try await ClusterDiscovery.connect(
            to: try .given(cluster.address), on: MultiThreadedEventLoopGroup.singleton.next())
        do {
            let result = try await body(NodeSession(connection: node))
            await node.close()
            return result
        } catch {
            await node.close()
            throw error
        }
    }

    /// The whole reply, also one that tells of a failure.
    func reply(to command: Document, in database: String) async throws -> Document {
        try await connection.call(command.replacing("$db", with: Value(database)))
    }

    /// The reply of a command that has succeeded.
    func run(_ command: Document, in database: String) async throws -> Document {
        let reply = try await reply(to: command, in: database)
        if let error = ClientError.inside(reply) { throw error }
        return reply
    }

    /// Gives `body` each batch of the cursor in a reply. The next batch is fetched meanwhile.
    func drain(cursorIn first: Document, _ body: ([Document]) throws -> Void) async throws {
        var reply: Document? = first
        while let cursor = reply?["cursor"]?.asDocument {
            async let next = nextReply(of: cursor)
            try body((cursor["firstBatch"] ?? cursor["nextBatch"])?.asArray?.compactMap(\.asDocument) ?? [])
            reply = try await next
        }
    }

    /// What `listCollections` says of a collection or view.
    ///
    /// - Returns: nil if the user may not ask.
    /// - Throws: if there is none of that name, which a query would answer with no documents.
    func listing(of name: CollectionName) async throws -> Document? {
        let command: Document = ["listCollections": 1, "filter": ["name": Value(name.collection)]]
        guard let found = try await reply(to: command, in: name.database)["cursor"]?.asDocument?["firstBatch"]?.asArray
        else { return nil }
        if let listing = found[0]?.asDocument { return listing }
        // Some collections that can be read are in no listing.
        if name.collection.hasPrefix("system.") || name.database == "config" { return nil }
        throw NodeCommandFailure(
            "there is no collection \(name); 'cairn run \(name.database) listCollections' lists them")
    }

    private func nextReply(of cursor: Document) async throws -> Document? {
        guard let id = cursor["id"]?.int64Exactly, id != 0,
            let names = cursor["ns"]?.stringValue?.split(separator: ".", maxSplits: 1), names.count == 2
        else { return nil }
        return try await run(["getMore": .int64(id), "collection": Value(String(names[1]))], in: String(names[0]))
    }
}
