import Foundation
import Testing

@testable import CairnFiles

@Suite(.serialized) final class GradualDeletionTests {
    private let disk = PosixFileSystem()
    private let folder = "\(NSTemporaryDirectory())/cairn-deletion-\(UUID())"
    private let contents = [UInt8](repeating: 7, count: 3 * Int(GradualDeletion.stepBytes) + 5)
    private var path: String { folder + "/table" }
    /// Linux's `O_PATH`: such a descriptor shows a file's size, and does not count as having it open.
    private let pathOnly: Int32 = 0o10_000_000

    init() throws {
        try disk.createDirectory(folder)
        try Data(contents).write(to: URL(filePath: path))
    }

    deinit { try? disk.removeTree(folder) }

    @Test(arguments: [(20, 1, 1_000), (700, 1, 5_600), (700, 32, 2_800), (2_000, 128, 2_000), (90_000, 1, 10_000)])
    func F02_stepsLeaveMostOfTheDiskUnlessFilesGather(took: Int, files: Int, pause: Int) {
        #expect(GradualDeletion.pause(afterStepOf: UInt64(took), waiting: files) == UInt64(pause))
    }

    private func waitForDeletions() async {
        await withCheckedContinuation { done in GradualDeletion.queue.async { done.resume() } }
    }

    @Test func F06_theNameGoesAtOnceAndTheBlocksLater() async throws {
        let watcher = try Descriptor(path, pathOnly, .open)
        do {
            GradualDeletion.queue.suspend()
            defer { GradualDeletion.queue.resume() }
            try disk.remove(path)
            #expect(try disk.list(folder).isEmpty)
            #expect(try watcher.size() == contents.count)
        }
        await waitForDeletions()
        #expect(try watcher.size() < contents.count)
    }

    @Test func whoHasItOpenFindsItWhole() async throws {
        let reader = try disk.open(path)
        try disk.remove(path)
        await waitForDeletions()
        #expect(try reader.read(at: 0, count: contents.count).elementsEqual(contents))
    }

    @Test(arguments: [false, true])
    func anotherNameKeepsItWhole(isSymbolic: Bool) async throws {
        let other = folder + "/other"
        if isSymbolic {
            try FileManager.default.createSymbolicLink(atPath: other, withDestinationPath: path)
        } else {
            try disk.link(path, to: other)
        }
        try disk.remove(other)
        await waitForDeletions()
        #expect(try disk.size(of: path) == contents.count)
    }

    @Test func onlySoManyFilesWait() async throws {
        var watchers: [Descriptor] = []
        do {
            GradualDeletion.queue.suspend()
            defer { GradualDeletion.queue.resume() }
            for _ in 0..<130 {
                let file = try disk.create(folder + "/sparse", preallocate: 0)
                try file.write([1], at: UInt64(GradualDeletion.stepBytes))
                try file.close()
                watchers.append(try Descriptor(file.path, pathOnly, .open))
                try disk.remove(file.path)
            }
            #expect(try watchers.count { try $0.size() > GradualDeletion.stepBytes } <= 128)
        }
        await waitForDeletions()
    }
}
