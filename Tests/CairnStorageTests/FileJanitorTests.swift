import CairnFiles
import CairnSimulator
import Testing

@testable import CairnStorage

@Suite struct FileJanitorTests {
    @Test func F12_whoHandsInAFileDoesNotWaitForTheRemovalOfAnother() throws {
        let disk = SimulatedFileSystem(seed: 1)
        try disk.createDirectory("d")
        for name in ["first", "second", "late"] { try disk.create("d/\(name)", preallocate: 0).close() }
        let background = ManualBackgroundExecutor()
        let janitor = FileJanitor(fileSystem: disk, background: background)
        disk.onRemove { if $0 == "d/first" { janitor.remove(["d/second"]) } }
        defer { disk.onRemove(nil) }
        janitor.remove(["d/first"])
        background.runAll()
        #expect(try disk.list("d") == ["late"])

        janitor.close()
        janitor.remove(["d/late"])
        janitor.sweep()
        #expect(try disk.list("d") == ["late"])
    }
}
