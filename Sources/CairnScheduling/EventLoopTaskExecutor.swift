import NIOCore

/// Runs a task's jobs on one event loop also where they belong to no actor.
///
/// A continuation that is resumed goes to the task's preferred executor before it goes back to its actor, and without a
/// preference that is the global pool: two changes of threads for each wait, which costs more than most of what we do
/// between two waits. Tasks that work for a loop therefore prefer this one. Its jobs run as isolated to the loop, which
/// they are, so that the way back to the loop's actors is none.
package final class EventLoopTaskExecutor: TaskExecutor {
    private let eventLoop: any EventLoop
    private let admit: @Sendable (@escaping () -> Void) -> Void

    /// - Parameter admit: gets each job on the loop, and runs it there once, now or later.
    package init(_ eventLoop: any EventLoop, admit: @escaping @Sendable (@escaping () -> Void) -> Void = { $0() }) {
        self.eventLoop = eventLoop
        self.admit = admit
    }

    package func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        eventLoop.execute { [self] in
            admit { [self] in
                // Safety: the job is run here, once, on the thread of the loop whose executor is named.
                unsafe job.runSynchronously(
                    isolatedTo: eventLoop.executor.asUnownedSerialExecutor(), taskExecutor: asUnownedTaskExecutor())
            }
        }
    }

    /// Begins work of an actor of the loop as a job of this executor, which goes on until it has to wait.
    ///
    /// A task that begins on the actor runs as a job of the loop's own executor. The runtime then finds at each `await`
    /// that it is not where it prefers to be, and sends it through the loop's queue.
    package func start(
        @_inheritActorContext _ work: @escaping @Sendable @isolated(any) () async -> Void
    ) -> Task<Void, Never> {
        Task.detached(executorPreference: self) { await work() }
    }
}
