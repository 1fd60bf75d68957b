import Synchronization

/// Work that the first thread to need it does, while later ones wait. It is not for an event loop to wait.
final class WorkDoneOnce<Outcome: Sendable>: Sendable {
    private enum State {
        case due(@Sendable () -> Outcome)
        case done(Outcome)
    }

    private let state: Mutex<State>

    init(_ work: @escaping @Sendable () -> Outcome) { state = Mutex(.due(work)) }

    func outcome() -> Outcome {
        state.withLock { state in
            switch state {
            case .done(let outcome): return outcome
            case .due(let work):
                let outcome = work()
                state = .done(outcome)
                return outcome
            }
        }
    }
}
