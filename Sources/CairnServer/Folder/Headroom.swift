import CairnFiles
import Synchronization

/// A file that takes room for the day on which the node has to start on a full disk.
///
/// The reserve is only free, so any other program may take it. But a start writes a little, and so do dropping a
/// collection and freeing its tables. The file is given up at such a start and no sooner, or whoever fills the disk
/// would take its room too.
final class Headroom: Sendable {
    private let directory: String
    private let reserveBytes: UInt64
    private let fileSystem = PosixFileSystem()
    private let held = Atomic(false)

    private var path: String { "\(directory)/headroom" }
    private var bytes: UInt64 { reserveBytes / 4 }

    /// Gives the room up if the disk is too full to write on, and else takes it.
    init(in directory: String, reserveBytes: UInt64) {
        self.directory = directory
        self.reserveBytes = reserveBytes
        if let free = try? fileSystem.freeSpace(at: directory), free < reserveBytes / 2 { try? fileSystem.remove(path) }
        take()
    }

    var isHeld: Bool { held.load(ordering: .relaxed) }

    /// Takes the room, if that leaves the reserve free.
    func take() {
        guard let free = try? fileSystem.freeSpace(at: directory), free >= reserveBytes + bytes,
            (try? fileSystem.allocate(path, bytes: Int(bytes))) != nil
        else { return }
        held.store(true, ordering: .relaxed)
    }
}
