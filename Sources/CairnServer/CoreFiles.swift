import Glibc

/// A core file is the memory of the process in the clear: its keys and its documents.
enum CoreFiles {
    /// Has the kernel write none. A limit of 0 would not do where cores go to a program; 1 does for both.
    static func forbid() {
        let resource = __rlimit_resource_t(RLIMIT_CORE.rawValue)
        var limit = rlimit()
        // Safety: `limit` lives through the calls, which read or fill it.
        guard unsafe getrlimit(resource, &limit) == 0 else { return }
        limit.rlim_cur = min(1, limit.rlim_max)
        _ = unsafe setrlimit(resource, &limit)
    }
}
