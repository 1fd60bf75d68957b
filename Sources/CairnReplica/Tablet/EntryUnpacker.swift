import CairnDatabase
import CairnRaft
import CairnScheduling

/// Applies committed entries, and has workers unpack the large ones before.
///
/// To copy, decompress or sort an entry of many megabytes would hold the loop. The group's later entries wait for the
/// worker; its heartbeats and other groups do not.
final class EntryUnpacker {
    private enum Unpacking {
        /// For the entries before it to be applied.
        case waiting(@Sendable () -> UnpackedEntry?)
        case running
        /// Nil for an entry that does not decode, which is reported when it is applied.
        case done(UnpackedEntry?)
    }

    private let replica: ReplicaContext
    /// The large entries among those that are to be applied next.
    private var entries: [LogIndex: Unpacking] = [:]

    init(_ replica: ReplicaContext) { self.replica = replica }

    /// Whether an entry can be applied without holding the loop. If not, the host is told when it can.
    func isReady(_ entry: Entry) -> Bool {
        guard entry.kind == .normal, replica.workers != nil else { return true }
        switch entries.isEmpty ? nil : entries[entry.index] {
        case .waiting, .running: return false
        case .done: return true
        case nil: break
        }
        let database = replica.database
        guard let unpack = database.unpacking(of: entry.payload, term: entry.term.rawValue) else { return true }
        if entry.index.rawValue > database.appliedIndex + 1, database.unpackingReadsTablet(entry.payload) {
            entries[entry.index] = .waiting(unpack)
        } else {
            run(unpack, for: entry.index)
        }
        return false
    }

    func apply(_ entry: Entry) throws(DatabaseError) {
        let (database, index, term) = (replica.database, entry.index.rawValue, entry.term.rawValue)
        switch entry.kind {
        case .normal:
            var unpacked: UnpackedEntry?
            if !entries.isEmpty, case .done(let done)? = entries[entry.index] { unpacked = done }
            try database.apply(index: index, term: term, payload: entry.payload, unpacked: unpacked)
        case .empty: try database.applyEmpty(index: index, term: term)
        case .configuration: try database.applyConfiguration(index: index, term: term, payload: entry.payload)
        }
        guard !entries.isEmpty else { return }
        entries[entry.index] = nil
        let next = LogIndex(rawValue: database.appliedIndex + 1)
        if case .waiting(let unpack)? = entries[next] { run(unpack, for: next) }
    }

    /// To be called when the tablet is replaced or closed.
    func removeAll() { entries = [:] }

    private func run(_ work: @escaping @Sendable () -> UnpackedEntry?, for index: LogIndex) {
        entries[index] = .running
        replica.workers?.submit(.foreground, work) { [weak self] unpacked in
            // A snapshot may have taken its place.
            guard let self, entries[index] != nil else { return }
            entries[index] = .done(unpacked)
            replica.consensus?.resumeApplying(in: replica.group)
        }
    }
}
