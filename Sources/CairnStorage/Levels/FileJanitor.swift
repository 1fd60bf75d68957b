import CairnFiles
import Synchronization

/// Removes files that nothing needs any more, in the background.
///
/// A file that cannot be removed now is an orphan that the next opening removes. After the engine was closed nothing is
/// removed any more: the directory may belong to another one by then.
final class FileJanitor: Sendable {
    private struct State {
        var paths: [String] = []
        var blocks: [TableBlocks] = []
        var isScheduled = false
        var isClosed = false
    }

    private let state = Mutex(State())
    /// Held while files go, which may take long. Who only hands some in, as an event loop does, does not need it.
    private let sweeping = Mutex(())
    private let fileSystem: any FileSystem
    private let background: any BackgroundExecutor

    init(fileSystem: any FileSystem, background: any BackgroundExecutor) {
        self.fileSystem = fileSystem
        self.background = background
    }

    /// - Parameter blocks: of a table among them.
    func remove(_ paths: [String], blocks: TableBlocks? = nil) {
        guard !paths.isEmpty else { return }
        let schedules = state.withLock { state in
            guard !state.isClosed else { return false }
            state.paths += paths
            if let blocks { state.blocks.append(blocks) }
            defer { state.isScheduled = true }
            return !state.isScheduled
        }
        if schedules { background.submit(.flush) { [self] in sweep() } }
    }

    /// Removes what is due, after the sweep that is under way.
    func sweep() { sweep(closes: false) }

    func close() { sweep(closes: true) }

    private func sweep(closes: Bool) {
        sweeping.withLock { _ in
            let due = state.withLock { state in
                defer { state = State(isClosed: state.isClosed || closes) }
                return state
            }
            for path in due.paths { try? fileSystem.remove(path) }
            // Who closes may be an event loop.
            guard !closes else { return }
            // What a damaged index does not name stays until the cache is full.
            for blocks in due.blocks { try? blocks.retire() }
        }
    }
}
