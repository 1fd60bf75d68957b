import Synchronization

/// Admits work by the length of its input: an ``AdmissionQueue`` that any thread may use.
///
/// A parsed query takes many times its bytes, once for each group, so the number of threads alone would allow
/// gigabytes.
final class AdmissionGate: Sendable {
    typealias Start = @Sendable (_ release: @escaping @Sendable () -> Void) -> Void

    /// Shorter inputs never wait.
    private static let exemptBytesMax = 256 << 10

    private struct State {
        var queue: AdmissionQueue<UInt64>
        var waiting: [UInt64: Start] = [:]
        var lastTicket: UInt64 = 0
    }

    private let state: Mutex<State>

    init(bytesMax: Int) { state = Mutex(State(queue: AdmissionQueue(bytesMax: bytesMax))) }

    /// Calls `start` once so many bytes are reserved: here, or on the thread that releases them.
    ///
    /// - Parameter start: hands the work to a thread, which calls `release` when it is done.
    func admit(_ byteCount: Int, _ start: @escaping Start) {
        guard byteCount > Self.exemptBytesMax else { return start {} }
        let granted = state.withLock { state -> UInt64? in
            state.lastTicket += 1
            let ticket = state.lastTicket
            if state.queue.claim(byteCount, for: ticket) { return ticket }
            state.waiting[ticket] = start
            return nil
        }
        if let granted { start { self.release(granted) } }
    }

    private func release(_ ticket: UInt64) {
        let granted = state.withLock { state in
            state.queue.release(ticket).map { (ticket: $0, start: state.waiting.removeValue(forKey: $0)) }
        }
        for (next, start) in granted { start? { self.release(next) } }
    }
}
