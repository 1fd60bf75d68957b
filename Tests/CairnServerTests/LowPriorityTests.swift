import Foundation
import Testing

@testable import CairnServer

@Suite struct LowPriorityTests {
    /// On a thread of its own, since that keeps its niceness.
    private func apart<Outcome: Sendable>(_ work: @escaping @Sendable () -> Outcome) async -> Outcome {
        await withCheckedContinuation { continuation in
            Thread.detachNewThread { continuation.resume(returning: work()) }
        }
    }

    /// By the thread's processor time, so that a busy machine changes nothing.
    private static func compute(milliseconds: Int) {
        func worked() -> Int {
            var time = timespec()
            unsafe clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
            return time.tv_sec * 1_000 + time.tv_nsec / 1_000_000
        }
        let end = worked() + milliseconds
        while worked() < end { LowPriority.noteTurn() }
    }

    @Test func F11_workBesideABusyLoopOffersItsProcessorMoreOftenThanAKernelTicks() async {
        let (during, after) = await apart {
            LowPriority.longWork.run { Self.compute(milliseconds: 50) }
            let during = LowPriority.offers
            Self.compute(milliseconds: 10)
            return (during, LowPriority.offers)
        }
        #expect(during > 50)
        #expect(after == during)
    }

    @Test func workHasItsNicenessAndKeepsItsErrno() async {
        let (niceness, error) = await apart {
            LowPriority.longWork.run {
                let niceness = nice(0)
                errno = ENOSPC
                Self.compute(milliseconds: 5)
                return (niceness, errno)
            }
        }
        #expect(niceness >= 10 && error == ENOSPC)
    }

    @Test func aSystemCallThatWaitsIsNotBrokenOff() async {
        let count = await apart {
            let pipe = Pipe()
            DispatchQueue.global().asyncAfter(deadline: .now() + 0.05) { pipe.fileHandleForWriting.write(Data([1])) }
            defer { withExtendedLifetime(pipe) {} }
            var byte: UInt8 = 0
            return LowPriority.shortQuery.run { unsafe read(pipe.fileHandleForReading.fileDescriptor, &byte, 1) }
        }
        #expect(count == 1)
    }

    @Test func nothingInterruptsAThreadAfterItsWorkHasThrown() async {
        let slept = await apart {
            try? LowPriority.largeMessage.run { throw CancellationError() }
            return usleep(10_000)
        }
        #expect(slept == 0)
    }
}
