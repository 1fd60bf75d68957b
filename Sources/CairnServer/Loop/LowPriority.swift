import CPreemption
import Glibc

/// Work on other threads that leaves the processors to loops and logs.
///
/// Niceness only says how much of a processor a thread gets. Once the kernel has chosen it, a loop may wait until the
/// next tick, 4 ms at 250 Hz, and a single write needs a dozen wake-ups. So while loops are at work, such a thread
/// offers its processor four times a millisecond. A timer sees to that, which also reaches sorts, copies and libraries.
enum LowPriority: Int32 {
    case largeMessage = 5
    /// With it four threads weigh less than one loop, and each about twice as much as one of a long query.
    case shortQuery = 7
    case longWork = 10

    /// The calling thread keeps the niceness. Signals interrupt `work`: system calls go on, but a sleep ends early.
    func run<Outcome>(_ work: () throws -> Outcome) rethrows -> Outcome {
        // On Linux it is the thread's own. A thread that may not be told so does its work all the same.
        _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, rawValue)
        cairn_preemption_begin()
        defer { cairn_preemption_end() }
        return try work()
    }

    /// To be called for each turn of a loop.
    static func noteTurn() { cairn_preemption_note_demand() }

    /// How often the calling thread has offered its processor.
    static var offers: UInt64 { cairn_preemption_offers() }
}
