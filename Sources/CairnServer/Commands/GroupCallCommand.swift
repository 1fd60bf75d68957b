import CairnQuery
import CairnBSON
import CairnBase
import CairnDatabase
import CairnNetwork
import CairnProtocol
import CairnReplication
import CairnRouter
import CairnScheduling
import CairnSecurity
import CairnWire

/// The command by which a routing client (``CairnClient``, `cairn route`) reaches a group on the node that leads it:
/// `{cairnGroupCall: <request bytes>, group: <number>}` → `{answer: <answer bytes>, ok: 1}`.
///
/// The bytes are those that nodes send each other, so a client of another version is refused by their format byte.
enum GroupCallCommand {
    static var all: [Command] {
        let specification = CommandSpecification(
            [DeclaredField("cairnGroupCall"), DeclaredField("group")],
            help: "carries a routing client's request to a replica of a group", effect: .writes,
            access: .cluster([.internal]),
            traits: [.unprofiled])
        return [Command(specification, .groupCall)]
    }

    /// Admits the command as any other, and begins it. What it carries passes by the checks of commands, so of the
    /// built-in roles only `__system` allows it.
    ///
    /// - Returns: false when it is not admitted. It then goes the way of other commands, which says why.
    static func begin(
        _ request: ClientRequest, as command: Command, checked: Result<GenericArguments, QueryError>?,
        on connection: ClientConnection, node: isolated NodeLoop
    ) -> Bool {
        // To check the fields of the usual message one by one would add a tenth to a point read.
        let usual = request.sequences.isEmpty ? GroupCallMessage.contents(of: request.body) : nil
        let fields = usual == nil ? checked : .success(GenericArguments())
        guard (try? node.dispatcher.access.admit(request, as: command, checked: fields, on: connection)) != nil else {
            return false
        }
        connection.isRouting = true
        if let usual {
            call(usual.group, usual.request, for: request, on: connection, node: node)
        } else if case .binary(let payload)? = request.body.first?.value,
            let group = request.body["group"]?.int64Exactly.flatMap({ UInt32(exactly: $0) })
        {
            call(GroupID(group), payload.data, for: request, on: connection, node: node)
        } else {
            let error = QueryError(.badValue, "\(command.name) takes binary data and the number of a group")
            node.write(
                request.envelope.encode(Router.errorReply(error), requestID: node.connections.nextRequestID()),
                to: connection)
        }
        return true
    }

    private static func call(
        _ group: GroupID, _ bytes: ArraySlice<UInt8>, for request: ClientRequest, on connection: ClientConnection,
        node: isolated NodeLoop
    ) {
        let id = connection.id
        let loop = node
        let answerID = node.connections.nextRequestID()
        node.siblings.call(bytes, group: group, by: .router) { answer in
            guard answer.byteCount > LargeMessages.byteCount else {
                let bytes = encode(answer, to: request, numbered: answerID)
                return loop.onLoop { loop in
                    if let connection = loop.connections[id] { loop.write(bytes, to: connection) }
                }
            }
            WorkerPools.offload {
                let pieces = LongAnswers.pieces(of: [encode(answer, to: request, numbered: answerID)[...]])
                loop.onLoop { loop in
                    if let connection = loop.connections[id] { loop.write(pieces, to: connection) }
                }
            }
        }
    }

    private static func encode(_ answer: GroupAnswer, to request: ClientRequest, numbered number: Int32) -> [UInt8] {
        let envelope = request.envelope
        return envelope.isPlain
            ? GroupCallMessage.encoded(answer, requestID: number, responseTo: envelope.requestID)
            : envelope.encode(GroupCallMessage.body(of: answer.encoded()[...]), requestID: number)
    }
}
