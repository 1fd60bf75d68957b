import CairnScheduling
import Dispatch
import Glibc
import Synchronization
import Testing

@Suite struct WorkerPoolsTests {
    private static let classes: [WorkClass] = [.foreground, .bulk] + WorkClass.Bulkhead.allCases.map { .unbounded($0) }

    @Test(arguments: WorkClass.Bulkhead.allCases)
    func F11_endlessWorkOfOneKindKeepsNoOtherWaiting(full: WorkClass.Bulkhead) async throws {
        let pools = WorkerPools(diskThreads: 1)
        let (endless, count) = (DispatchSemaphore(value: 0), 40)
        let ended = Atomic(0)
        for _ in 0..<count {
            pools.submit(.unbounded(full), { endless.wait() }) { ended.add(1, ordering: .relaxed) }
        }
        for other in Self.classes where other != .unbounded(full) { try await pools.run(other) {} }
        #expect(ended.load(ordering: .relaxed) == 0)
        for _ in 0..<count { endless.signal() }
        await pools.shutDown()
    }

    @Test func unboundedWorkHasALowerPriorityThanForegroundWork() async throws {
        let pools = WorkerPools(diskThreads: 1)
        let own = nice(0)
        let found = Mutex<[Int32]>([])
        for workClass in [WorkClass.foreground, .bulk, .unbounded(.reads)] {
            try await pools.run(workClass) { found.withLock { $0.append(nice(0)) } }
        }
        // A process that is nice already may or may not be allowed to raise its threads' priority.
        #expect(found.withLock { own > 0 ? $0[2] >= min(own, 10) : $0 == [own, 5, 10] })
        await pools.shutDown()
    }

    @Test func workThatComesAfterTheShutdownIsCancelled() async {
        let pools = WorkerPools(diskThreads: 1)
        await pools.shutDown()
        await #expect(throws: CancellationError.self) { try await pools.run(.bulk) {} }
    }
}
