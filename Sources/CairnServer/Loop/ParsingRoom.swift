import Synchronization

/// Has work on long queries take turns by their lengths. A parsed query takes many times its bytes, once for each
/// group, so the number of threads alone would allow gigabytes.
///
/// Any thread may call.
final class ParsingRoom: Sendable {
    typealias Start = @Sendable (_ release: @escaping @Sendable () -> Void) -> Void

    /// Shorter queries do not wait.
    private static let freeBytes = 256 << 10

    private struct State {
        var room: RequestRoom<UInt64>
        var waiting: [UInt64: Start] = [:]
        var lastTicket: UInt64 = 0
    }

    private let state: Mutex<State>

    init(bytesMax: Int = 24 << 20) { state = Mutex(State(room: RequestRoom(bytesMax: bytesMax))) }

    /// Calls `start` once there is room for a query of so many bytes: here, or on the thread that makes the room.
    ///
    /// - Parameter start: hands the work to a thread, which calls `release` when it is done.
    func admit(_ byteCount: Int, _ start: @escaping Start) {
        guard byteCount > Self.freeBytes else { return start {} }
        let granted = state.withLock { state -> UInt64? in
            state.lastTicket += 1
            let ticket = state.lastTicket
            if state.room.claim(byteCount, for: ticket) { return ticket }
            state.waiting[ticket] = start
            return nil
        }
        if let granted { start { self.release(granted) } }
    }

    private func release(_ ticket: UInt64) {
        let granted = state.withLock { state in
            state.room.release(ticket).map { (ticket: $0, start: state.waiting.removeValue(forKey: $0)) }
        }
        for (next, start) in granted { start? { self.release(next) } }
    }
}
