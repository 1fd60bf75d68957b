import Dispatch

/// Keeps a task on the main thread also where it belongs to no actor, as a node keeps its tasks on their loop.
///
/// Otherwise its waits lead over the global pool. When that is busy, a ``TestCluster`` finds that nothing moves, and
/// lets time pass until the command has none left.
private final class MainThreadTasks: TaskExecutor {
    static let shared = MainThreadTasks()

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        DispatchQueue.main.async { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}

/// Begins work with a router of a ``TestCluster``.
@MainActor @discardableResult
func routerTask<Value: Sendable>(_ work: @escaping @MainActor () async -> Value) -> Task<Value, Never> {
    Task(executorPreference: MainThreadTasks.shared) { await work() }
}
