import CairnBSON
import CairnClient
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
    static var all: [Command] {
        let specification = CommandSpecification(
            [CommandField("cairnGroupCall"), CommandField("group")],
            help: "carries a routing client's request to a replica of a group", effect: .writes, access: .anyUser,
            traits: [.unprofiled])
        return [Command(specification, .groupCall)]
    }

    /// Admits the command as any other. The operation in it is admitted by its own ``GroupOperation/access``.
    static func begin(
        _ request: ClientRequest, as command: Command, checked: Result<GenericArguments, QueryError>?,
        on connection: ClientConnection, node: isolated NodeLoop
    ) {
        do throws(QueryError) {
            // To check the fields of the usual message one by one would add a fifteenth to a point read.
            let usual = request.sequences.isEmpty ? GroupCallMessage.contents(of: request.body) : nil
            let fields = usual == nil ? checked : .success(GenericArguments())
            _ = try node.admit(request, as: command, checked: fields, on: connection)
            if let usual { return call(usual.group, usual.request, for: request, on: connection, node: node) }
            guard case .binary(let payload)? = request.body.first?.value,
                let group = request.body["group"]?.int64Exactly.flatMap({ UInt32(exactly: $0) })
            else { throw QueryError(.badValue, "\(command.name) takes binary data and the number of a group") }
            call(GroupID(group), payload.data, for: request, on: connection, node: node)
        } catch {
            node.write(
                request.envelope.encode(Router.errorReply(error), requestID: node.sessions.nextRequestID()),
                to: connection)
        }
    }

    private static func call(
        _ group: GroupID, _ bytes: ArraySlice<UInt8>, for request: ClientRequest, on connection: ClientConnection,
        node: isolated NodeLoop
    ) {
        let id = connection.id
        let loop = node
        let answerID = node.sessions.nextRequestID()
        node.call(bytes, group: group, by: connection.principal, among: node.siblings) { answer in
            guard answer.byteCount > LargeMessages.byteCount else {
                let bytes = encode(answer, to: request, numbered: answerID)
                return loop.onLoop { loop in
                    if let connection = loop.sessions.connections[id] { loop.write(bytes, to: connection) }
                }
            }
            LargeMessages.apart {
                let pieces = ClientConnection.pieces(of: [encode(answer, to: request, numbered: answerID)[...]])
                loop.onLoop { loop in
                    if let connection = loop.sessions.connections[id] { loop.write(pieces, to: connection) }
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
