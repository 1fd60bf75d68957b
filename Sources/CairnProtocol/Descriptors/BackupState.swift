import CairnBSON
import CairnBase

/// What a cluster remembers of its backups: one document among the meta group's counters.
package struct BackupState: Sendable {
    package enum Field: String, CaseIterable {
        /// The version of the last backup that was finished.
        case backedUp
        /// The archive has every change between these two versions.
        case archivedSince, archivedUpTo
        /// Why the last try has failed; null after one that has not.
        case backupFailure, archiveFailure
        /// The id of the repository from which the cluster was restored as a whole.
        case restoredFrom
    }

    package static let collection = CollectionID(2)
    package static let id: Value = "backup"

    package let document: Document

    package init(_ document: Document) { self.document = document }

    /// Tells this cluster from others, also from one that is made anew by the same configuration.
    package var cluster: String { document["cluster"]?.stringValue ?? "" }

    package func text(_ field: Field) -> String? { document[field.rawValue]?.stringValue }

    package func version(_ field: Field) -> Version? {
        document[field.rawValue]?.int64Exactly.map { Version(UInt64(bitPattern: $0)) }
    }
}
