import CairnTransfer
import Foundation

/// The keys under `backup`.
public struct BackupConfiguration: Sendable {
    /// A folder or `s3://BUCKET/PREFIX`; nil for a cluster that does not back itself up.
    public var destination: String?
    public var everySeconds = 86_400
    /// How far back any moment can be restored.
    public var keepSeconds = 7 * 86_400

    func store() throws(TransferError) -> (any ObjectStore)? {
        guard let destination else { return nil }
        return try objectStore(at: destination, environment: ProcessInfo.processInfo.environment)
    }

    func validate(dataDirectory: String) throws(ConfigurationError) {
        for (key, seconds) in [("backup.every-seconds", everySeconds), ("backup.keep-seconds", keepSeconds)]
        where !(1...1 << 32).contains(seconds) {
            throw ConfigurationError(
                key: key, problem: "\(seconds) is no time to wait", fix: "write one such as 24h or 7d")
        }
        do { _ = try store() } catch {
            throw ConfigurationError(key: "backup.to", problem: "\(error)", fix: "see the page Backups")
        }
        guard let destination, !destination.hasPrefix("s3://") else { return }
        let (place, data) = (URL(filePath: destination).standardized, URL(filePath: dataDirectory).standardized)
        guard place.pathComponents.starts(with: data.pathComponents) else { return }
        throw ConfigurationError(
            key: "backup.to", problem: "\(destination) is in the data folder",
            fix: "name a place that outlives this disk")
    }
}
