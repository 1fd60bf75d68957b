import CairnBSON
import CairnQuery
import Foundation
import Synchronization
import Testing

@Suite struct StoredFilterTests {
    private static func nanosecondsOfThread() -> Int {
        var time = timespec()
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return time.tv_sec * 1_000_000_000 + time.tv_nsec
    }

    @Test func F04_ofManyThreadsThatNeedALongFilterOneParsesIt() throws {
        let filter = StoredFilter(["n": ["$nin": .array(BSONArray((0..<300_000).map { Value($0) }))]])
        let worked = Mutex<[Int]>([])
        let threads = DispatchGroup()
        for _ in 0..<8 {
            threads.enter()
            Thread.detachNewThread {
                let began = Self.nanosecondsOfThread()
                filter.prepare()
                worked.withLock { $0.append(Self.nanosecondsOfThread() - began) }
                threads.leave()
            }
        }
        threads.wait()
        let times = worked.withLock { $0.sorted(by: >) }
        #expect(times.dropFirst().reduce(0, +) < times[0])
        #expect(try !filter.matches(["n": 299_999], nowMilliseconds: 0))
        #expect(try filter.matches(["n": 300_000], nowMilliseconds: 0))
    }
}
