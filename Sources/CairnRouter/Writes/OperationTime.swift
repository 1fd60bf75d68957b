import CairnBSON
import CairnBase
import CairnProtocol

/// The version at which a command has changed its last document: the `clusterTime` of that change's event. Programs
/// wait in a change stream for the event at a write's `operationTime`, so a later time would keep them waiting.
///
/// Safety: it travels in a ``CommandContext``, but is used on its router's loop only.
final class OperationTime: @unchecked Sendable {
    private(set) var version = Version.zero

    /// Takes in a group's answer.
    func note(_ result: GroupResult, to request: GroupRequest) {
        guard case .success(let reply) = result, reply.hasChanged(by: request) else { return }
        version = max(version, reply.time)
    }
}

extension GroupReply {
    /// Whether a statement outside transactions has changed a document of a client's.
    func hasChanged(by request: GroupRequest) -> Bool {
        guard request.transaction == nil, request.collection.rawValue >= CatalogCollections.firstUserID else {
            return false
        }
        let written = WriteReply(body)
        return switch request.operation {
        case .insert, .delete: (try? written.matched()) ?? 0 > 0
        case .update: written.modified > 0 || !written.upserted.isEmpty
        case .findAndModify: body["lastErrorObject"]?.asDocument?["n"]?.isTruthy == true
        default: false
        }
    }
}

extension GroupCaller {
    /// A reply with the version of its command's last change; without one, the server puts its own time there.
    func dating(_ reply: Document, changedAt version: Version?) -> Document {
        // `$clusterTime` is the router's time, and must not be behind.
        guard let version, version != .zero, version <= time else { return reply }
        return reply.appending("operationTime", .timestamp(Timestamp(version)))
    }
}
