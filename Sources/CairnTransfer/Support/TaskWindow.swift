import DequeModule

/// A bounded number of jobs that run side by side, whose results are taken in the order of their beginnings.
///
/// Jobs that are left when it ends are cancelled.
final class TaskWindow<Outcome: Sendable> {
    private let width: Int
    private var tasks: Deque<Task<Outcome, any Error>> = []

    init(width: Int) { self.width = width }

    deinit { for task in tasks { task.cancel() } }

    /// Begins a job, after the end of the oldest if the window is full.
    ///
    /// - Returns: the result of that one.
    func add(_ job: @escaping @Sendable () async throws -> Outcome) async throws -> Outcome? {
        let oldest = tasks.count >= width ? try await next() : nil
        tasks.append(Task { try await job() })
        return oldest
    }

    /// The result of the oldest job; nil when none is left.
    func next() async throws -> Outcome? {
        guard let task = tasks.popFirst() else { return nil }
        return try await withTaskCancellationHandler {
            try await task.value
        } onCancel: {
            task.cancel()
        }
    }
}
