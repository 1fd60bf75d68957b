import Glibc

/// Spares a thread that is about to keep many small allocations half the cost of fresh memory.
///
/// glibc enlarges a thread's heap by one system call for each allocation, and the kernel then takes a fault for each
/// page. Asked for at once, the same pages take half the time.
package enum HeapPages {
    package static let stepBytes = 256 << 10
    /// `MADV_POPULATE_WRITE`, which older headers lack. Linux before 5.14 refuses it, and pages come as ever.
    private static let populate: Int32 = 23
    private static let pageBytes = sysconf(Int32(_SC_PAGESIZE))

    /// Leaves ``stepBytes`` of free memory in the calling thread's heap that have their pages.
    package static func prepare() {
        // Safety: the advice is about whole pages within the allocation, and changes none of their bytes.
        guard let start = unsafe malloc(stepBytes + pageBytes) else { return }
        let skipped = -Int(bitPattern: start) & (pageBytes - 1)
        _ = unsafe madvise(start + skipped, stepBytes, populate)
        unsafe free(start)
    }
}
