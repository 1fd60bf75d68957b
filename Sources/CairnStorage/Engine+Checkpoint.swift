import CairnFiles
import Synchronization

extension Engine {
    /// Makes a consistent copy in `target`, which must not exist, and returns its mark.
    ///
    /// Flushes first, so the copy has everything that was applied before the call. It shares the tables with this engine
    /// by hard links, or copies them, and ``open(directory:fileSystem:options:background:)`` opens it.
    /// When this returns it is durable. Blocks; not for event loops.
    public func checkpoint(into target: String) throws(StorageError) -> UInt64 {
        try checkpoint(into: target, lends: false).mark
    }

    /// - Parameter lends: whether tables that cannot be linked stay where they are, for who only reads the files once.
    package func checkpoint(into target: String, lends: Bool) throws(StorageError) -> (mark: UInt64, LentTables) {
        var lent = LentTables()
        try flush()
        // The tables are held on to, so no compaction takes a file away before it is linked.
        let (state, tables) = manifest.withLock { manifest in (manifest.state, view.withLock { $0.tables }) }
        do throws(FileError) {
            if try fileSystem.exists(target) {
                throw FileError(.exists, .createDirectory, path: target, reason: "a checkpoint makes its directory")
            }
            try fileSystem.createDirectory(target)
            for table in tables.all {
                let file = FileName.table(table.description.number)
                let (source, copy) = (file.path(in: directory), file.path(in: target))
                let name = String(copy.dropFirst(target.count + 1))
                lent.tables[name] = table
                do throws(FileError) {
                    if lends {
                        try fileSystem.link(source, to: copy)
                    } else {
                        try fileSystem.linkOrCopy(source, to: copy)
                    }
                } catch {
                    guard lends, error.code == .unsupported else { throw error }
                    lent.paths[name] = source
                }
            }
            // Starting the manifest syncs the directory before CURRENT appears in it, and after.
            var copy = Manifest(fileSystem: fileSystem, directory: target, state: state)
            _ = try copy.commit(ManifestEdit(), outputs: []) { state.nextFileNumber }
            copy.close()
        } catch {
            if error.code != .exists { try? fileSystem.removeTree(target) }
            let failure = StorageError(error)
            if failure.code == .failed { fail(failure) }
            throw failure
        }
        return (state.mark, lent)
    }
}

/// The tables of a checkpoint. The engine keeps their files for as long as this value lives.
public struct LentTables: Sendable {
    /// Where those are that the checkpoint's directory lacks, by the names that they would have there.
    public fileprivate(set) var paths: [String: String] = [:]
    fileprivate var tables: [String: Table] = [:]

    public init() {}

    package func isTable(_ name: String) -> Bool { tables[name] != nil }

    /// Reads all blocks of a table from the disk. Blocks; not for event loops.
    ///
    /// - Throws: ``StorageError`` with code `corruption` and the place of the first damage.
    package func checkBlocks(of name: String) throws(StorageError) { try tables[name]?.reopened().checkBlocks() }
}
