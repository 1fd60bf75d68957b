import CairnTransfer
import Foundation

extension NodeConfiguration {
    func backupStore() throws(TransferError) -> (any ObjectStore)? {
        guard let destination = backupDestination else { return nil }
        return try objectStore(at: destination, environment: ProcessInfo.processInfo.environment)
    }

    func validateBackups() throws(ConfigurationError) {
        for (key, seconds) in [
            ("backup.every-seconds", backupEverySeconds), ("backup.keep-seconds", backupKeepSeconds),
        ]
        where !(1...315_360_000).contains(seconds) {
            throw ConfigurationError(
                key: key, problem: "\(seconds) is not in 1...315360000", fix: "write one such as 24h or 7d")
        }
        do { _ = try backupStore() } catch {
            throw ConfigurationError(key: "backup.to", problem: "\(error)", fix: "see the page Backups")
        }
        guard let destination = backupDestination, !destination.hasPrefix("s3://") else { return }
        let (place, data) = (URL(filePath: destination).standardized, URL(filePath: dataDirectory).standardized)
        guard place.pathComponents.starts(with: data.pathComponents) else { return }
        throw ConfigurationError(
            key: "backup.to", problem: "\(destination) is in the data folder",
            fix: "name a place that outlives this disk")
    }
}
