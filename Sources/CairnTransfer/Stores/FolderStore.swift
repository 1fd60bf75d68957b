import CairnFiles
import CairnScheduling

/// Objects as files below a folder, which only their owner may read.
struct FolderStore: ObjectStore {
    let path: String

    var description: String { path }

    func put(_ bytes: [UInt8], as name: String, onlyIfAbsent: Bool) async throws {
        let target = "\(path)/\(name)"
        try await onDisk { files throws(FileError) in
            let folder = PosixFileSystem.directory(of: target)
            try files.createDirectory(folder)
            guard onlyIfAbsent else { return try files.replace(target, with: bytes) }
            // Not every shared file system has hard links, by which a name could be claimed in one step.
            let lock = try files.lock("\(path)/LOCK")
            defer { lock.release() }
            if try !files.exists(target) { try files.replace(target, with: bytes) }
        }
    }

    func get(_ name: String) async throws -> [UInt8]? {
        try await onDisk { files throws(FileError) in
            do throws(FileError) { return try files.contents(of: "\(path)/\(name)", limit: .max) } catch {
                guard error.code == .notFound else { throw error }
                return nil
            }
        }
    }

    func list(_ prefix: String, after: String) async throws -> [String] {
        let folder = PosixFileSystem.directory(of: prefix)
        return try await onDisk { files throws(FileError) in
            guard try files.exists("\(path)/\(folder)") else { return [] }
            return try files.list("\(path)/\(folder)").map { "\(folder)/\($0)" }
                .filter { $0.hasPrefix(prefix) && $0 > after }.sorted()
        }
    }

    func delete(_ name: String) async throws {
        try await onDisk { files throws(FileError) in
            do throws(FileError) { try files.remove("\(path)/\(name)") } catch {
                guard error.code == .notFound else { throw error }
            }
        }
    }

    @discardableResult
    private func onDisk<Outcome: Sendable>(_ work: @escaping @Sendable (PosixFileSystem) throws(FileError) -> Outcome)
        async throws -> Outcome
    {
        try await WorkerPools.offload { Result { () throws(FileError) in try work(PosixFileSystem()) } }.get()
    }
}
