import CairnQuery
import CairnStorage

/// What a read may cost on a thread that others wait for: memory only, and so many documents.
///
/// - Note: one read at a time; not `Sendable`.
final class ReadLimit {
    /// Thrown by a read that comes to its limit. Nothing is wrong: it has to begin anew where it may take longer.
    struct Reached: Error {}

    private(set) var mayUseDisk: Bool
    /// Documents and index entries that may still be looked at.
    private(set) var documentsLeft: Int
    private let isMetered: Bool
    private let isOfWrite: Bool

    /// - Parameters:
    ///   - documents: documents and index entries that may be looked at.
    ///   - isMetered: whether they count as steps of the run at hand.
    ///   - isOfWrite: whether it is that of an evaluation, which cannot begin anew elsewhere once it may use the disk.
    init(mayUseDisk: Bool = false, documents: Int = .max, isMetered: Bool = false, isOfWrite: Bool = false) {
        self.isOfWrite = isOfWrite
        self.mayUseDisk = mayUseDisk
        documentsLeft = documents
        self.isMetered = isMetered
    }

    /// Counts a document or an index entry.
    @inline(__always)
    func count() throws {
        guard documentsLeft > 0 else { throw Reached() }
        documentsLeft &-= 1
        // All at once, which spares each of them the way to the meter.
        if documentsLeft & 127 == 0, isMetered { try WorkMeter.count(128 * Self.stepsOfDocument) }
    }

    /// Counts ``passedAtOnce`` entries that lay between two keys: deletions, and versions that the read does not see.
    func countPassed() throws {
        // A write is not refused for what others have deleted.
        if isOfWrite, mayUseDisk { return }
        let documents = Self.passedAtOnce / Self.stepsOfDocument
        guard documentsLeft >= documents else { throw Reached() }
        documentsLeft -= documents
        if isMetered { try WorkMeter.count(Self.passedAtOnce) }
    }

    /// Each takes about a step.
    static let passedAtOnce = 512
    /// So many take less than a millisecond.
    static let passedOnLoopMax = 8 * passedAtOnce

    /// What it takes to find a document or an index entry.
    private static let stepsOfDocument = 4

    /// Whether the disk is within the limit from now on.
    func setMayUseDisk(_ may: Bool) { mayUseDisk = may }

    /// Lets the read go on without a limit.
    func lift() {
        mayUseDisk = true
        documentsLeft = .max
    }

    /// Whether `error` says that a read came to its limit.
    static func isReached(_ error: any Error) -> Bool {
        switch error {
        case is Reached: true
        case let error as StorageError: error.code == .wouldNeedDisk
        default: false
        }
    }
}
