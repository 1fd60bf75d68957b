import CairnBSON
import CairnFiles
import CairnScheduling
import CairnSecurity
import Logging

/// The way back in after a lost password: the file `rescue` in the folder of a running node holds a user with the role
/// `root`, and the node stores that user in the place of any other of its name.
///
/// No port has a part in it. Whoever can write the folder has the node's data and secrets already. The file holds
/// salted keys, and never the password.
public struct RescueRequest: Sendable {
    static let fileName = "rescue"

    private let path: String
    private var fileSystem: PosixFileSystem { PosixFileSystem() }

    public init(in directory: String) { path = "\(directory)/\(Self.fileName)" }

    /// Leaves the request for the node.
    public func make(user name: String, password: String) throws {
        let body: Document = ["createUser": .text(name), "pwd": .text(password), "roles": ["root"]]
        var command = try DirectoryCommand(.createUser, body, in: "admin")
        try command.derive(
            iterations: NodeConfiguration(standaloneIn: "").passwordIterations, random: randomBytes)
        let change = try command.change(of: Directory(), random: randomBytes)
        try fileSystem.replace(path, with: Array(change.document.bytes))
    }

    /// Whether the node has yet to carry it out.
    public var isPending: Bool { get throws { try fileSystem.exists(path) } }

    /// Takes the request away for good.
    public func remove() throws {
        try fileSystem.remove(path)
        try fileSystem.synchronizeDirectory(PosixFileSystem.directory(of: path))
    }

    /// The node's side: looks for a request once a second, until the task is cancelled.
    func watch(on loop: NodeLoop) async {
        var lastProblem: String?
        while (try? await Task.sleep(for: .seconds(1))) != nil {
            do {
                guard let user = try await WorkerPools.offload({ Result { try read() } }).get() else { continue }
                try await store(user, on: loop)
                try await WorkerPools.offload { Result { try remove() } }.get()
            } catch {
                guard exchange(&lastProblem, with: "\(error)") != "\(error)" else { continue }
                loop.shared.logger.error("a user cannot be rescued", metadata: ["reason": "\(error)"])
            }
        }
    }

    private func read() throws -> User? {
        guard try isPending else { return nil }
        let bytes = try fileSystem.contents(of: path, limit: Directory.entryBytesMax)
        guard case .user(let user) = try DirectoryChange(parsing: try Document(validating: bytes[...])) else {
            throw QueryError(.badValue, "\(path) holds no user; delete it")
        }
        return user
    }

    private func store(_ user: User, on loop: NodeLoop) async throws {
        _ = try await loop.perform { try await $0.dispatcher.users.change { _ in .user(user) } }
        loop.shared.logger.warning(
            "a user was rescued by way of the data folder",
            metadata: ["user": "\(user.name.description.debugDescription)"])
        await loop.shared.audit?.add(
            AuditEvent(
                kind: .user, action: "rescueUser", user: nil, client: "", namespace: "admin", result: 0,
                details: ["name": .string(user.name.name)]))
    }
}
