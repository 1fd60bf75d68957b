import Synchronization

/// A second reference to what was parsed from a long text, so that its last user need not be the one who frees it.
///
/// Megabytes of a filter are millions of objects. They are parsed on another thread, but a loop mostly holds them last.
package final class Remains: Sendable {
    /// Bytes of text whose objects are freed within a few milliseconds.
    private static let bytesAtOnce = 64 << 10

    /// Is given the freeing as work, to do it elsewhere once the caller has let go of its own references. If it drops
    /// that work, the caller frees all. Set by a process that has loops.
    package static let disposal = Mutex<(@Sendable (_ free: @escaping @Sendable () -> Void) -> Void)?>(nil)

    private final class Holder: Sendable {
        let parts: Mutex<(any Sendable)?>

        init(_ parts: any Sendable) { self.parts = Mutex(parts) }
    }

    private let holder: Holder

    private init(_ parts: any Sendable) { holder = Holder(parts) }

    /// Nil for a short text.
    @inline(__always)
    static func of(_ parts: some Sendable, parsedFrom byteCount: Int) -> Remains? {
        byteCount > bytesAtOnce ? Remains(parts) : nil
    }

    deinit {
        let dispose = Self.disposal.withLock { $0 }
        dispose?({ [holder] in holder.parts.withLock { $0 = nil } })
    }
}
