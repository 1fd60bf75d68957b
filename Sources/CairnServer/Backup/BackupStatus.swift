import CairnBSON
import CairnProtocol
import CairnTransfer
import Foundation

/// How the cluster's backups are, for `cairn status`, the metrics and the console.
package struct BackupStatus: Codable, Sendable {
    /// An archive that is further behind has broken its promise of ten seconds for a minute.
    private static let archiveAgeMax = 70

    /// `backup.to`.
    package let destination: String?
    /// Seconds since the moment of the last good backup; nil without one.
    package let backupAge: Int?
    /// Seconds since the last archived moment; nil where nothing is archived.
    package let archiveAge: Int?
    /// What the operator has to see to.
    package let problems: [String]

    /// Nil on a node without a replica of the meta group, and where there never was a backup nor a plan of one.
    init?(of shared: NodeShared) {
        guard let state = shared.backupState.withLock({ $0 }) else { return nil }
        func age(_ field: BackupState.Field) -> Int? {
            state.version(field).map { max(0, Int(Date().timeIntervalSince1970) - Int($0.milliseconds / 1_000)) }
        }
        destination = shared.configuration.backupDestination
        (backupAge, archiveAge) = (age(.backedUp), destination == nil ? nil : age(.archivedUpTo))
        guard destination != nil else {
            if backupAge == nil { return nil }
            problems = []
            return
        }
        let lag = archiveAge.flatMap { $0 > Self.archiveAgeMax ? "the archive is \(Self.text($0)) behind" : nil }
        problems = [
            state.text(.archiveFailure).map { "changes are not archived: \($0)" } ?? lag,
            state.text(.backupFailure).map { "the last backup has failed: \($0)" },
        ].compactMap(\.self)
    }

    /// Such as "last backup 3 h ago; changes archived up to 2 s ago".
    package var summary: String {
        [
            backupAge.map { "last backup \(Self.text($0)) ago" } ?? "no backup yet",
            archiveAge.map { "changes archived up to \(Self.text($0)) ago" },
        ]
        .compactMap(\.self).joined(separator: "; ")
    }

    /// A time in its largest unit of which it has two.
    static func text(_ seconds: Int) -> String {
        let (size, unit) = [(86_400, "days"), (3_600, "h"), (60, "min")].first { seconds >= 2 * $0.0 } ?? (1, "s")
        return "\(seconds / size) \(unit)"
    }

    static func append(_ status: BackupStatus?, to page: inout PrometheusText) {
        func samples(_ value: Int?) -> [(labels: String, value: String)] { value.map { [("", "\($0)")] } ?? [] }
        page.add(
            "cairn_backup_age_seconds", .gauge, "Since the moment of the last good backup.", samples(status?.backupAge))
        page.add(
            "cairn_backup_archive_age_seconds", .gauge, "Since the last moment that is archived.",
            samples(status?.archiveAge))
        page.add(
            "cairn_backup_failing", .gauge, "1 while the cluster cannot back itself up, or cannot archive its changes.",
            status?.problems.isEmpty == false ? 1 : 0)
    }
}
