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
        guard let pauseFactor = request.pauseFactorInBackground else { return false }
        let waits = backgroundPace.postpone(clock) { [weak self] in
            guard let self else { return completion(.failure(.unavailable("the node is shutting down"))) }
            postponedSteps -= 1
            carryOut(request, completion: completion)
        }
        if waits {
            postponedSteps += 1
        } else {
            let bytes = request.documents.reduce(0) { $0 + $1.byteCount }
            backgroundPace.noteStep(writing: bytes, at: clock.nanoseconds, pauseFactor: pauseFactor)
        }
        return waits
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
        case .buildIndex: (busy: 60, idle: 6)
        case .insert, .adopt: !isOneShortDocument && WriteBody(body).makesWay == true ? (busy: 90, idle: 20) : nil
        default: nil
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
