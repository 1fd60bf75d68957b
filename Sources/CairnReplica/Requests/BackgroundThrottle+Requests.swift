import CairnBSON
import CairnBase
import CairnProtocol
import CairnScheduling

extension BackgroundThrottle {
    /// Notes that a group has evaluated a request.
    func note(_ request: GroupRequest, in group: GroupID, from began: UInt64, to ended: UInt64) {
        if request.isBackgroundStep {
            noteStep(from: began, to: ended)
        } else if request.operation.isClients, group != .meta {
            noteClient(at: began)
        }
    }
}

extension GroupRequest {
    /// True for a step of an index build or a copy, which nobody's next request waits for.
    var isBackgroundStep: Bool {
        switch operation {
        case .buildIndex: true
        case .insert, .adopt: !isOneShortDocument && WriteBody(body).makesWay == true
        default: false
        }
    }

    /// As most insertions of clients are, whose bodies are not worth a look.
    private var isOneShortDocument: Bool { documents.count == 1 && documents[0].byteCount < 16 << 10 }
}

extension GroupOperation {
    /// Whether clients ask for it. The rest comes from work in the background, which is not to wait for itself.
    fileprivate var isClients: Bool {
        switch self {
        case .insert, .update, .delete, .findAndModify, .find, .getMore, .count, .distinct, .aggregate: true
        default: false
        }
    }
}
