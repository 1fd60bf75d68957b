import Dispatch
import Glibc
import Synchronization

/// Removes the name of a large file at once, and frees its blocks in steps.
///
/// Where the file system discards what it frees, every sync on that disk waits until a whole table is discarded. So
/// the file is truncated bit by bit, with pauses for those syncs. A process that ends frees the rest at once.
enum GradualDeletion {
    static let stepBytes: off_t = 1 << 20
    /// Steps grow by their size for so many files that wait, or compactions would leave them behind.
    private static let waitingOfStep = 32
    /// With more files waiting, a thread that may wait takes the steps itself.
    private static let waitingMax = 128
    /// A pause is so many times as long as its step, and one less for each so many files that wait.
    private static let pauseFactor = 8
    /// In microseconds.
    private static let pauses: ClosedRange<UInt64> = 1_000...10_000
    /// For the owner of a file who removes it first and closes it then.
    private static let patienceMicroseconds: useconds_t = 100_000
    /// What waits is no more than one such part of the free space.
    private static let partsOfFreeSpace: UInt64 = 10

    static let queue = DispatchQueue(label: "cairn.deletion")
    private static let waiting = Atomic(0)
    private static let waitingBytes = Atomic<UInt64>(0)

    /// Linux's `F_SETSIG` and `F_SETLEASE`, which the C library shows to those only who ask for all of GNU.
    private static let setSignal: Int32 = 10
    private static let setLease: Int32 = 1_024

    /// - Returns: false, with nothing done, for a file that is small, has other names, or cannot be written.
    static func removes(_ path: String) throws(FileError) -> Bool {
        var status = stat()
        // Safety: `status` and the path live through these calls.
        guard unsafe lstat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG, status.st_nlink == 1,
            status.st_size > stepBytes, let file = try? Descriptor(path, O_WRONLY | O_NONBLOCK | O_NOFOLLOW, .remove)
        else { return false }
        guard unsafe unlink(path) == 0 else { throw FileError(system: errno, .remove, path: path) }
        // A checkpoint may have given it another name meanwhile. Once it has none, it gets none.
        if unsafe fstat(file.raw, &status) == 0, status.st_nlink == 0 {
            free(file, size: status.st_size)
        } else {
            try? file.close()
        }
        return true
    }

    private static func free(_ file: Descriptor, size: off_t) {
        let place = waiting.add(1, ordering: .relaxed).newValue
        waitingBytes.add(UInt64(size), ordering: .relaxed)
        let work: @Sendable () -> Void = {
            if !FileReaper.relievesThisThread { shrink(file.raw, from: size) }
            try? file.close()
            waitingBytes.subtract(UInt64(size), ordering: .relaxed)
            waiting.subtract(1, ordering: .relaxed)
        }
        if place <= waitingMax, hasRoom(beside: file.raw) { queue.async(execute: work) } else { work() }
    }

    /// Whoever still has the file open, in any process, must find it whole. The kernel grants a write lease only where
    /// nobody has. The answer is no on a file system without leases.
    private static func isOnlyDescriptor(_ descriptor: Int32) -> Bool {
        // Whoever opens a leased file has its holder signalled. SIGIO would end the process; SIGURG is ignored.
        fcntl(descriptor, setSignal, SIGURG) == 0 && fcntl(descriptor, setLease, F_WRLCK) == 0
            && fcntl(descriptor, setLease, F_UNLCK) == 0
    }

    private static func hasRoom(beside descriptor: Int32) -> Bool {
        var status = statvfs()
        // Safety: `status` lives through the call, which fills it.
        guard unsafe fstatvfs(descriptor, &status) == 0 else { return false }
        let freeBytes = UInt64(status.f_bavail) * UInt64(status.f_frsize)
        return waitingBytes.load(ordering: .relaxed) <= freeBytes / partsOfFreeSpace
    }

    private static func shrink(_ descriptor: Int32, from size: off_t) {
        guard hasRoom(beside: descriptor) else { return }
        if !isOnlyDescriptor(descriptor) {
            usleep(patienceMicroseconds)
            guard isOnlyDescriptor(descriptor) else { return }
        }
        // Steps end where blocks do, so that none has to be written.
        var left = size - size % stepBytes
        while left >= 0, hasRoom(beside: descriptor) {
            let began = DispatchTime.now().uptimeNanoseconds
            guard ftruncate(descriptor, left) == 0 else { return }
            let took = (DispatchTime.now().uptimeNanoseconds - began) / 1_000
            let files = waiting.load(ordering: .relaxed)
            usleep(useconds_t(pause(afterStepOf: took, waiting: files)))
            left -= stepBytes * off_t(1 + files / waitingOfStep)
        }
    }

    /// In microseconds, like `took`.
    static func pause(afterStepOf took: UInt64, waiting files: Int) -> UInt64 {
        let factor = UInt64(max(1, pauseFactor - files / pauseFactor))
        return min(max(took * factor, pauses.lowerBound), pauses.upperBound)
    }
}
