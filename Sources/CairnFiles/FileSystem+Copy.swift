extension FileSystem {
    /// As ``link(_:to:)``; where there are no hard links, a synced copy. The caller syncs the directory.
    package func linkOrCopy(_ source: String, to target: String) throws(FileError) {
        do throws(FileError) { return try link(source, to: target) } catch {
            guard error.code == .unsupported else { throw error }
        }
        let (original, copy) = (try open(source), try create(target))
        do throws(FileError) {
            while case let piece = try original.read(at: copy.size, upTo: 1 << 20), !piece.isEmpty {
                try copy.write(piece, at: copy.size)
            }
            try copy.synchronizeData()
            try copy.close()
        } catch {
            try? remove(target)
            throw error
        }
    }
}
