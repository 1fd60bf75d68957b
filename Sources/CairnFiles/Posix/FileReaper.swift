import Dispatch
import Glibc
import Synchronization

/// Frees the blocks of removed files for threads that must not wait.
///
/// Whoever takes the last name or descriptor from a file waits until the file system has freed its blocks, and where
/// that discards them, until the disk has. So such a thread leaves the last descriptor to another one. The name goes
/// at once either way, and a process that ends closes what is left.
public enum FileReaper {
    /// Descriptors that wait; with more, a thread closes its own.
    private static let waitingMax = 256
    private static let waiting = Atomic(0)
    static let queue = DispatchQueue(label: "cairn.reaper")
    private static let relieved: pthread_key_t = {
        var key = pthread_key_t()
        // Safety: `key` lives through the call, which fills it.
        let status = unsafe pthread_key_create(&key, nil)
        precondition(status == 0, "pthread_key_create: \(status)")
        return key
    }()

    /// From now on the calling thread does not wait for blocks to be freed.
    public static func relieveThisThread() {
        // Safety: the pointer is a mark and is never followed.
        unsafe _ = pthread_setspecific(relieved, UnsafeRawPointer(bitPattern: 1))
    }

    static var relievesThisThread: Bool { unsafe pthread_getspecific(relieved) != nil }

    /// Takes over a descriptor if its file has no name any more and the calling thread is relieved.
    static func takes(_ descriptor: Int32) -> Bool {
        var status = stat()
        // Safety: `status` lives through the call, which fills it.
        guard relievesThisThread, unsafe fstat(descriptor, &status) == 0, status.st_nlink == 0,
            waiting.load(ordering: .relaxed) < waitingMax
        else { return false }
        waiting.add(1, ordering: .relaxed)
        queue.async {
            _ = close(descriptor)
            waiting.subtract(1, ordering: .relaxed)
        }
        return true
    }
}
