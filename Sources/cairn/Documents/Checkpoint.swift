import CairnBSON
import Foundation

/// Where an import or an export notes how far it is, so that the same command goes on there after an interruption.
///
/// It is a file in the user's state folder, as the XDG Base Directory Specification names it, and goes when the work
/// is done.
final class Checkpoint {
    private let file: URL
    private let progress: ProgressLines
    private var isWritable = true

    /// - Parameter identity: what has to be the same for a run to go on with another's work.
    init(identity: Document, progress: ProgressLines) {
        let environment = ProcessInfo.processInfo.environment.filter { $0.value.hasPrefix("/") }
        let folder = environment["XDG_STATE_HOME"] ?? "\(environment["HOME"] ?? NSHomeDirectory())/.local/state"
        file = URL(filePath: "\(folder)/cairn/\(String(XXH64.hash(identity.bytes), radix: 16)).bson")
        self.progress = progress
    }

    /// What an interrupted run has left.
    func read() throws -> Document? {
        guard FileManager.default.fileExists(atPath: file.path) else { return nil }
        do { return try Document(validating: Array(try Data(contentsOf: file))) } catch {
            throw NodeCommandFailure("\(file.path) of an interrupted run cannot be read; --restart begins anew")
        }
    }

    /// Work that cannot be noted is done all the same.
    func write(_ state: Document) {
        guard isWritable else { return }
        do {
            try FileManager.default.createDirectory(
                at: file.deletingLastPathComponent(), withIntermediateDirectories: true,
                attributes: [.posixPermissions: 0o700])
            try Data(state.bytes).write(to: file, options: .atomic)
        } catch {
            isWritable = false
            progress.note("\(file.path) cannot be written, so this run could not go on after an interruption")
        }
    }

    func remove() { try? FileManager.default.removeItem(at: file) }
}
