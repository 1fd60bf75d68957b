/// Whether connections come or go in a rush, as when an application with many processes starts or stops.
///
/// Each costs little, so no turn is long and no queue forms in the node: they wait in the kernel. But the loop never
/// sleeps meanwhile, and where processors are few, a write waits for the kernel's tick at each of its hops.
struct RushWatch {
    /// So many connections within so long a time are a rush.
    static let countMin = 8
    static let windowNanoseconds: UInt64 = 20_000_000
    /// Shorter than a herd's: a client that has opened its pool and goes to work is not to pay for that.
    static let memoryNanoseconds: UInt64 = 50_000_000

    private var windowBegan: UInt64 = 0
    private var count = 0
    private var until: UInt64 = 0

    /// Notes a connection that comes or goes.
    mutating func noteConnection(at now: UInt64) {
        if now &- windowBegan > Self.windowNanoseconds { (windowBegan, count) = (now, 0) }
        count += 1
        if count >= Self.countMin { until = now &+ Self.memoryNanoseconds }
    }

    func hasRush(at now: UInt64) -> Bool { now < until }
}
