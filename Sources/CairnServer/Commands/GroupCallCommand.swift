import CairnBSON
import CairnDatabase
import CairnQuery
import CairnReplication
import CairnSharding
import CairnWire

/// The command by which a routing client (``CairnClient``, `cairn route`) reaches a group on the node that leads it:
/// `{cairnGroupCall: <request bytes>, group: <number>}` → `{answer: <answer bytes>, ok: 1}`.
///
/// The bytes are those that nodes send each other, so a client of another version is refused by their format byte.
enum GroupCallCommand {
    static let name = "cairnGroupCall"

    static func begin(_ request: ClientRequest, on connection: ClientConnection, node: isolated NodeLoop) {
        guard case .binary(let payload)? = request.body[name], let number = request.body["group"]?.int64Exactly,
            let group = UInt32(exactly: number).map({ GroupID(rawValue: $0) })
        else {
            let reply = Router.errorReply(QueryError(.badValue, "\(name) takes binary data and the number of a group"))
            return node.write(request.envelope.encode(reply, requestID: node.nextRequestID()), to: connection)
        }
        let id = connection.id
        let loop = node
        let answerID = node.nextRequestID()
        node.call(payload.data, group: group, among: node.siblings) { answer in
            guard answer.byteCount > LargeMessages.byteCount else {
                let bytes = encode(answer, to: request, numbered: answerID)
                return loop.onLoop { loop in
                    if let connection = loop.connections[id] { loop.write(bytes, to: connection) }
                }
            }
            LargeMessages.apart {
                let pieces = ClientConnection.pieces(of: [encode(answer, to: request, numbered: answerID)[...]])
                loop.onLoop { loop in
                    if let connection = loop.connections[id] { loop.write(pieces, to: connection) }
                }
            }
        }
    }

    private static func encode(_ answer: GroupAnswer, to request: ClientRequest, numbered number: Int32) -> [UInt8] {
        var reply = DocumentBuilder()
        reply.append("answer", .binary(Binary(answer.encoded()[...])))
        reply.append("ok", .double(1))
        return request.envelope.encode(reply.finish(), requestID: number)
    }
}
