import Foundation
import Testing

@testable import CairnFiles

@Suite struct FileReaperTests {
    /// How many descriptors the process has of files in `folder`.
    private func descriptors(in folder: String) throws -> Int {
        try FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd").count { number in
            (try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/fd/\(number)"))?.contains(folder)
                == true
        }
    }

    @Test func aRelievedThreadRemovesNamesAtOnceAndLeavesTheBlocksToTheReaper() async throws {
        let disk = PosixFileSystem()
        let name = "cairn-reaper-\(UUID())"
        let folder = "\(NSTemporaryDirectory())/\(name)"
        try disk.createDirectory(folder)
        defer { try? disk.removeTree(folder) }
        let files = try ["removed", "nameless", "kept"].map { try disk.create("\(folder)/\($0)", preallocate: 4_096) }
        try files[0].close()
        try disk.remove(files[1].path)

        FileReaper.queue.suspend()
        await withCheckedContinuation { done in
            Thread.detachNewThread {
                FileReaper.relieveThisThread()
                try? disk.remove(files[0].path)
                for file in files { try? file.close() }
                done.resume()
            }
        }
        let waiting = try? descriptors(in: name)
        FileReaper.queue.resume()
        #expect(waiting == 2)
        #expect(try disk.list(folder) == ["kept"])
        await withCheckedContinuation { done in FileReaper.queue.async { done.resume() } }
        #expect(try descriptors(in: name) == 0)
    }
}
