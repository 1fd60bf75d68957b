import CairnFiles
import CairnStorage
import DequeModule
import Synchronization

/// The syncs of an incoming snapshot or the checks of an outgoing one, done one after the other away from the loop.
/// None follows one that failed.
final class SnapshotJobs: Sendable {
    typealias Step = @Sendable () throws(FileError) -> Void

    private struct State {
        /// The first one is under way.
        var steps: Deque<@Sendable () -> FileError?> = []
        var failure: FileError?
    }

    private let state = Mutex(State())
    private let background: (any BackgroundExecutor)?

    /// - Parameter background: nil to have each done at once.
    init(background: (any BackgroundExecutor)?) { self.background = background }

    /// How many are not done.
    ///
    /// - Throws: what one of them has thrown.
    func pending() throws(FileError) -> Int {
        let (count, failure) = state.withLock { ($0.steps.count, $0.failure) }
        if let failure { throw failure }
        return count
    }

    func add(_ step: @escaping Step) {
        let isFirst = state.withLock { state in
            guard state.failure == nil else { return false }
            state.steps.append {
                do throws(FileError) { try step() } catch { return error }
                return nil
            }
            return state.steps.count == 1
        }
        if isFirst { submit() }
    }

    /// A job for each, so that flushes come in between.
    private func submit() {
        guard let background else { return runFirst() }
        background.submit { [self] in runFirst() }
    }

    private func runFirst() {
        let failure = state.withLock { $0.steps[0] }()
        let hasMore = state.withLock { state in
            state.failure = failure
            state.steps.removeFirst(failure == nil ? 1 : state.steps.count)
            return !state.steps.isEmpty
        }
        if hasMore { submit() }
    }
}
