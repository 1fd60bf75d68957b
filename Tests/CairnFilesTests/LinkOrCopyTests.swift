import CairnFiles
import CairnSimulator
import CairnTestSupport
import Testing

@Suite("A file system without hard links")
struct LinkOrCopyTests {
    /// More than two of the pieces in which a file is copied.
    private let bytes = (0..<(2 << 20) + 77).map { UInt8(truncatingIfNeeded: $0 &* 31 &+ $0 >> 12) }

    private func disk(seed: UInt64 = 1) throws -> SimulatedFileSystem {
        let disk = SimulatedFileSystem(seed: seed)
        let file = try disk.create("table")
        try file.write(bytes, at: 0)
        try file.synchronizeData()
        try disk.synchronizeDirectory("/")
        disk.inject(DiskFault(.error(.unsupported), on: .link))
        return disk
    }

    @Test(arguments: 0..<4 as Range<UInt64>)
    func B10_aCopyIsAsDurableAsALinkOnceItsNameIs(seed: UInt64) throws {
        let disk = try disk(seed: seed)
        try disk.linkOrCopy("table", to: "copy")
        try disk.synchronizeDirectory("/")
        disk.restart()
        #expect(try disk.contents(of: "copy") == bytes)
    }

    @Test func aCopyThatFindsNoRoomLeavesNothing() throws {
        let disk = try disk()
        disk.fill(leaving: 1 << 20)
        let error = #expect(throws: FileError.self) { try disk.linkOrCopy("table", to: "copy") }
        #expect(error?.code == .outOfSpace)
        #expect(try !disk.exists("copy"))
        #expect(try disk.contents(of: "table") == bytes)
    }

    @Test func aFileOfThatNameIsNotWrittenOver() throws {
        let disk = try disk()
        try disk.create("copy").write([1], at: 0)
        let error = #expect(throws: FileError.self) { try disk.linkOrCopy("table", to: "copy") }
        #expect(error?.code == .exists)
        #expect(try disk.contents(of: "copy") == [1])
    }
}
