import Algorithms
import CairnBase
import CairnFiles
import CairnRaft
import CairnStorage

/// Streams one checkpoint to one follower.
///
/// The files are one long row of bytes. The sender runs at most a window ahead of what the receiver acknowledged, and goes
/// back to the acknowledged byte when nothing is heard for a while, so a lost frame costs a window and not the
/// transfer. It owns its checkpoint's directory until ``removeFiles()``.
///
/// Tables go first, and each is checked here once the receiver has it. The other files, without which nothing is
/// installed, wait for all checks. So damage that nobody has met does not spread, even if it came during the transfer.
final class SnapshotSender {
    let peer: NodeID
    let transfer: SnapshotTransfer
    let metadata: SnapshotMetadata
    let directory: String
    let totalBytes: UInt64
    private(set) var acknowledged: UInt64 = 0

    private let fileSystem: any FileSystem
    private let lent: LentTables
    private let files: [SnapshotFile]
    /// Where each file begins in the row of bytes.
    private let starts: [UInt64]
    private let tableCount: Int
    private let checks: SnapshotJobs
    /// So many tables were given to `checks`.
    private var checksBegun = 0
    /// With more that are not done the transfer waits, or it would be silent for too long at its end.
    private static let pendingChecksMax = 4
    private static let crumbsOfChunk = 64
    private let options: GroupHostOptions
    private var sent: UInt64 = 0
    private var begun = false
    private var lastHeard: UInt64
    private var lastSent: UInt64
    private var open: (file: Int, handle: any ReadableFile)?

    /// - Parameter directory: with `lent`, a complete checkpoint as of `metadata`.
    init(
        peer: NodeID, transfer: SnapshotTransfer, metadata: SnapshotMetadata, directory: String,
        lent: LentTables = LentTables(), fileSystem: any FileSystem, options: GroupHostOptions,
        background: (any BackgroundExecutor)? = nil, now: UInt64
    ) throws(FileError) {
        self.peer = peer
        self.transfer = transfer
        self.metadata = metadata
        self.directory = directory
        self.fileSystem = fileSystem
        self.lent = lent
        self.options = options
        var files: [SnapshotFile] = []
        var starts: [UInt64] = []
        var total: UInt64 = 0
        let names = try fileSystem.list(directory) + lent.paths.keys.sorted()
        tableCount = names.count(where: lent.isTable)
        checks = SnapshotJobs(background: background)
        for name in names.filter(lent.isTable) + names.filter({ !lent.isTable($0) }) {
            let byteCount = try fileSystem.size(of: lent.paths[name] ?? directory + "/" + name)
            files.append(SnapshotFile(name: name, byteCount: byteCount))
            starts.append(total)
            total += byteCount
        }
        self.files = files
        self.starts = starts
        self.totalBytes = total
        self.lastHeard = now
        self.lastSent = 0
    }

    /// The receiver has everything below `position`.
    func acknowledge(_ position: UInt64, now: UInt64) {
        guard position <= totalBytes else { return }
        if !begun || position > acknowledged {
            begun = true
            lastHeard = now
            acknowledged = max(acknowledged, position)
            sent = max(sent, acknowledged)
        }
    }

    /// The receiver does not know the transfer: everything is to be sent again.
    func startOver() {
        begun = false
        acknowledged = 0
        sent = 0
        lastSent = 0
        checksBegun = 0
    }

    /// Whether the receiver was silent for so long that the transfer has failed.
    func isTimedOut(now: UInt64) -> Bool {
        now > lastHeard && now - lastHeard > options.snapshotTimeoutNanoseconds
    }

    /// Sends what window and budget allow; the budget goes down by what was sent.
    func pump(now: UInt64, budget: inout UInt64, send: (SnapshotMessage) -> Void) throws(FileError) {
        let isSilent = now >= lastSent + options.snapshotRetryNanoseconds
        if !begun {
            guard lastSent == 0 || isSilent else { return }
            lastSent = now
            send(.begin(transfer, metadata, files: files, keys: fileSystem.keyring?.keys ?? []))
            return
        }
        if isSilent, sent > acknowledged { sent = acknowledged }
        if isSilent, acknowledged == totalBytes {
            // Everything arrived and the answer did not, or the install takes its time: ask again.
            lastSent = now
            send(.begin(transfer, metadata, files: files, keys: fileSystem.keyring?.keys ?? []))
        }
        checkReceivedTables()
        let pending = try checks.pending()
        guard pending <= Self.pendingChecksMax else { return }
        while sent < totalBytes, sent - acknowledged < options.snapshotWindowBytes {
            let file = fileIndex(at: sent)
            guard file < tableCount || (checksBegun == tableCount && pending == 0) else { return }
            let offset = sent - starts[file]
            var count = Int(min(UInt64(options.snapshotChunkBytes), files[file].byteCount - offset))
            if budget < count {
                // Other groups may take all of it for hours. A crumb now and then keeps both sides from giving up.
                guard isSilent, lastSent < now else { return }
                count = min(count, max(1, options.snapshotChunkBytes / Self.crumbsOfChunk))
            }
            let bytes = try handle(file).read(at: offset, count: count)
            send(
                .chunk(
                    transfer, file: UInt32(file), offset: offset, position: sent,
                    checksum: CRC32C.checksum(bytes), bytes[...]))
            sent += UInt64(count)
            budget -= min(budget, UInt64(count))
            lastSent = now
        }
    }

    private func checkReceivedTables() {
        while checksBegun < tableCount, starts[checksBegun] + files[checksBegun].byteCount <= acknowledged {
            checks.add { [lent, name = files[checksBegun].name] () throws(FileError) in
                do throws(StorageError) { try lent.checkBlocks(of: name) } catch {
                    let isDamage = error.code == .corruption
                    throw FileError(isDamage ? .corruption : .io, .read, path: name, reason: "\(error)")
                }
            }
            checksBegun += 1
        }
    }

    /// The last file that begins at or before `position` and is not empty there.
    private func fileIndex(at position: UInt64) -> Int {
        starts.dropFirst().partitioningIndex { $0 > position } - 1
    }

    private func handle(_ file: Int) throws(FileError) -> any ReadableFile {
        if let open, open.file == file { return open.handle }
        try open?.handle.close()
        open = nil
        let handle = try fileSystem.open(lent.paths[files[file].name] ?? directory + "/" + files[file].name)
        open = (file, handle)
        return handle
    }

    /// Ends the transfer on this side. What cannot be removed now goes at the next start.
    func removeFiles() {
        try? open?.handle.close()
        open = nil
        try? fileSystem.removeTree(directory)
    }
}
