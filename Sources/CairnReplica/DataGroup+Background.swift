import CairnBSON
import CairnDatabase
import CairnProtocol

extension DataGroup {
    /// Notes that a request was evaluated.
    func notePace(of request: GroupRequest, from began: UInt64, to ended: UInt64) {
        if request.isBackgroundStep {
            backgroundPace.noteStep(from: began, to: ended)
        } else if request.operation.isClients, group != .meta {
            backgroundPace.noteClient(at: began)
        }
    }

    /// Has a step of work in the background wait for its time, if that has not come.
    ///
    /// - Returns: whether it waits; `completion` is called when it is done then.
    func postpone(
        _ request: GroupRequest, _ completion: @escaping (Result<GroupReply, GroupFailure>) -> Void
    ) -> Bool {
        guard request.isBackgroundStep else { return false }
        let waits = backgroundPace.postpone(clock) { [weak self] in
            guard let self else { return completion(.failure(.unavailable("the node is shutting down"))) }
            postponedSteps -= 1
            carryOut(request, completion: completion)
        }
        if waits { postponedSteps += 1 }
        return waits
    }
}

extension GroupRequest {
    /// True for a step of an index build or a copy, which nobody's next request waits for.
    fileprivate var isBackgroundStep: Bool {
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
