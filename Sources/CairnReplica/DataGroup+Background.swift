import CairnBSON
import CairnDatabase

extension DataGroup {
    /// Notes that a request was evaluated.
    func notePace(of request: GroupRequest, from began: UInt64, to ended: UInt64) {
        if let pauseFactor = request.pauseFactorInBackground {
            backgroundPace.noteStep(from: began, to: ended, pauseFactor: pauseFactor)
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
        guard request.pauseFactorInBackground != nil else { return false }
        return backgroundPace.postpone(clock) { [weak self] in
            guard let self else { return completion(.failure(.unavailable("the node is shutting down"))) }
            carryOut(request, completion: completion)
        }
    }
}

extension GroupRequest {
    /// Of one of many steps of something that nobody's next request waits for: how much longer than the step the pause
    /// is that follows while clients are at work. Nil for everything else.
    ///
    /// To evaluate a step is the smaller part of what it costs: its entry goes to the log, to the other nodes, and into
    /// tables everywhere.
    var pauseFactorInBackground: BackgroundPace.PauseFactor? {
        switch operation {
        case .buildIndex: (busy: 40, idle: 6)
        case .insert, .adopt: documents.count > 1 && WriteBody(body).makesWay == true ? (busy: 60, idle: 20) : nil
        default: nil
        }
    }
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
