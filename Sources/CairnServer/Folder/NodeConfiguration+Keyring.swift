import CairnFiles
import Glibc
import Logging

extension NodeConfiguration {
    /// The data keys of the folder, opened with the master key; nil where data is in the clear.
    ///
    /// A keyring that only the previous master key opens is locked with the new one.
    func openKeyring(on fileSystem: PosixFileSystem, logger: Logger? = nil) async throws -> Keyring? {
        let path = "\(dataDirectory)/keyring"
        guard let encryption else {
            guard try !fileSystem.exists(path) else {
                throw ConfigurationError(
                    key: "encryption", problem: "\(dataDirectory) is encrypted, and no master key was given",
                    fix: "set encryption.key-file")
            }
            return nil
        }
        let master = try await encryption.masterKey()
        if case .file(let file) = encryption, isReadableByAll(file) {
            let problem = ConfigurationError(
                key: "encryption.key-file", problem: "every user of the machine can read \(file)",
                fix: "run chmod 600 on it")
            // Open nodes have always started with such a file.
            guard users != .require else { throw problem }
            logger?.warning("\(problem)")
        }
        do {
            do { return try Keyring.open(path, master: master, in: fileSystem) } catch {
                guard error.code == .wrongKey, let previousEncryption else { throw error }
                let previous = try await previousEncryption.masterKey(of: "encryption.previous-key")
                let keyring = try Keyring.relock(path, from: previous, to: master, in: fileSystem)
                logger?.notice("the folder has a new master key, and needs the previous one no more")
                return keyring
            }
        } catch let error as FileError where error.code == .wrongKey {
            throw ConfigurationError(
                key: "encryption", problem: "\(error)",
                fix: "give the master key that the folder was made with; to change it, as encryption.previous-key-file")
        }
    }
}

/// Whether the mode of a file lets every user of the machine read it.
func isReadableByAll(_ path: String) -> Bool {
    var status = stat()
    // Safety: `stat` fills one structure.
    return unsafe stat(path, &status) == 0 && status.st_mode & S_IROTH != 0
}
