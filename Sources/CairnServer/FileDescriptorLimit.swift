import Glibc

/// How many files the process may have open. A tablet holds two; many systems let a process have 1,024 unless it asks.
enum FileDescriptorLimit {
    private static let reservedMax = 1 << 17

    /// The limit as it is now.
    static var current: Int {
        var limit = rlimit()
        // Safety: `limit` lives through the call, which fills it.
        guard unsafe getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else { return .max }
        return Int(clamping: limit.rlim_cur)
    }

    /// Descriptors that clients leave to the node for its log, its tables and its peers.
    static var reservedCount: Int { current / 4 }

    /// Whether only the reserve is left. The kernel gives out the lowest free number, so one try tells, however many
    /// tables are open by now.
    static var isAtReserve: Bool {
        // Safety: the path lives through the call.
        let lowest = unsafe open("/", O_RDONLY | O_CLOEXEC)
        guard lowest >= 0 else { return errno == EMFILE || errno == ENFILE }
        close(lowest)
        return Int(lowest) >= current - reservedCount
    }

    /// Raises the limit as far as the process may, and returns it.
    static func raise() -> Int {
        var limit = rlimit()
        // Safety: `limit` lives through the calls, which read or fill it.
        guard unsafe getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else { return 0 }
        let before = limit.rlim_cur
        limit.rlim_cur = limit.rlim_max
        if unsafe setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) != 0 { limit.rlim_cur = before }
        return Int(clamping: limit.rlim_cur)
    }

    /// Has the kernel make room for so many descriptors, which takes 8 bytes each.
    ///
    /// Linux doubles its table when that is full. In a process with threads it then waits for an RCU grace period, tens
    /// of milliseconds, and so would the loop that accepts a connection. The table never shrinks.
    static func reserve(_ count: Int) {
        // Safety: the path lives through the call.
        let low = unsafe open("/", O_RDONLY | O_CLOEXEC)
        guard low >= 0 else { return }
        let high = fcntl(low, F_DUPFD_CLOEXEC, Int32(min(count, reservedMax) - 1))
        if high >= 0 { close(high) }
        close(low)
    }
}
