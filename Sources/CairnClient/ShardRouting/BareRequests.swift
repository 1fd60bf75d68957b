import CairnBSON
import CairnBase
import CairnNetwork
import CairnProtocol
import CairnRouter
import CairnWire
import NIOCore

/// A way to the leader of a collection's only group, for load generators: requests go there as they are. Nothing numbers a write
/// so that it may be repeated, or waits for another leader, which is most of what a client does for a request.
package struct BareRequests: Sendable {
    private let home: CollectionHome
    private let connections: [NodeID: WireConnection]
    private let leader: NIOLoopBoundBox<NodeID>

    fileprivate init(home: CollectionHome, connections: [NodeID: WireConnection], on eventLoop: any EventLoop) {
        self.home = home
        self.connections = connections
        leader = .makeBoxSendingValue(home.leader, eventLoop: eventLoop)
    }

    /// Inserts a document whose first field is its `_id`. To be called on the client's event loop.
    ///
    /// - Parameter answer: called once, on that loop, with what went wrong, if anything did.
    package func insert(_ document: Document, answer: @escaping @Sendable (_ error: String?) -> Void) {
        let request = GroupRequest(.insert, collection: home.collection, epoch: home.epoch, documents: [document])
        send(request, answer: answer) { (try? WriteReply($0.body).matched()) == 1 ? nil : "not inserted: \($0.body)" }
    }

    /// Reads the document that has the `_id`; as ``insert(_:answer:)``.
    package func find(id: Value, answer: @escaping @Sendable (_ error: String?) -> Void) {
        let body = FindBody(filter: ["_id": id]).document
        let request = GroupRequest(.find, collection: home.collection, epoch: home.epoch, body: body)
        send(request, answer: answer) { $0.documents.count == 1 ? nil : "no document has the _id \(id)" }
    }

    /// - Parameter refusals: how many nodes said that they do not lead, and did nothing.
    private func send(
        _ request: GroupRequest, refusals: Int = 0, answer: @escaping @Sendable (String?) -> Void,
        mistake: @escaping @Sendable (GroupReply) -> String?
    ) {
        let group = home.group
        guard let connection = connections[leader.value] else { return answer("the leader cannot be reached") }
        connection.assumeIsolated { connection in
            _ = connection.send(encodedBy: { GroupCallMessage.encoded(request, to: group, requestID: $0) }) { result in
                switch ClusterGateway.result(of: result) {
                case .success(let reply): answer(mistake(reply))
                case .failure(.notLeader(let hint?)) where refusals < connections.count:
                    leader.value = hint
                    send(request, refusals: refusals + 1, answer: answer, mistake: mistake)
                case .failure(let error): answer("\(error)")
                }
            }
        }
    }

    package func close() async { for connection in connections.values { await connection.close() } }
}

extension CairnClient {
    /// Opens connections of their own to where the collection's documents are.
    ///
    /// - Throws: ``ClientError`` with code `unreachable`, also when the collection is not in one group.
    package func bareRequests(
        to collection: String, in database: String
    ) async throws(ClientError) -> BareRequests {
        // Whoever has just read there knows the collection and its leader.
        _ = try await run(["find": .string(BSONString(collection)), "limit": 1, "singleBatch": true], in: database)
        guard let namespace = try? Namespace(database: database, collection: collection),
            let home = await core.home(of: namespace), let layout = await core.layout
        else { throw ClientError(.unreachable, "\(database).\(collection) is not in one group whose leader is known") }
        var connections: [NodeID: WireConnection] = [:]
        for node in layout.nodes {
            guard let address = try ConnectionString(node.clientAddress).hosts.first else { continue }
            // One that is down is no leader.
            connections[node.id] = try? await WireConnection.open(
                host: address.host, port: address.port, as: core.credentials, on: eventLoop)
        }
        return BareRequests(home: home, connections: connections, on: eventLoop)
    }
}
