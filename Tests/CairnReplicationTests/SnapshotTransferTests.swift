import CairnBase
import CairnFiles
import CairnRaft
import CairnSimulator
import CairnStorage
import CairnTestSupport
import Testing

@testable import CairnReplication

/// A sender and a receiver with nothing between them but what a test takes away.
@Suite("the transfer of a snapshot")
struct SnapshotTransferTests {
    let transfer = SnapshotTransfer(term: Term(2), number: 1)
    let metadata = SnapshotMetadata(
        position: LogPosition(term: Term(2), index: LogIndex(50)), configuration: Configuration(voters: [NodeID(1)]))

    func options() -> GroupHostOptions {
        var options = GroupHostOptions()
        options.snapshotChunkBytes = 100
        options.snapshotWindowBytes = 400
        options.snapshotRetryNanoseconds = 10
        options.snapshotTimeoutNanoseconds = 10_000
        return options
    }

    func source(_ fileSystem: SimulatedFileSystem) throws -> [String: [UInt8]] {
        var random = SeededGenerator(seed: 5)
        let files = [
            "a-empty": [], "b": random.bytes(250), "c": random.bytes(1), "d-empty": [], "e": random.bytes(1000),
            "f-empty": [],
        ]
        try fileSystem.createDirectory("source")
        for (name, bytes) in files {
            let file = try fileSystem.create("source/" + name)
            try file.write(bytes, at: 0)
            try file.synchronizeData()
            try file.close()
        }
        try fileSystem.synchronizeDirectory("source")
        return files
    }

    @Test("A42: lost, repeated, reordered and damaged chunks change nothing but the time", arguments: 1...20)
    func A42_badNetwork(seed: Int) throws {
        var random = SeededGenerator(seed: UInt64(seed))
        let fileSystem = SimulatedFileSystem(seed: UInt64(seed))
        let files = try source(fileSystem)
        let sender = try SnapshotSender(
            peer: NodeID(2), transfer: transfer, metadata: metadata, directory: "source", fileSystem: fileSystem,
            options: options(), now: 1)
        var receiver: SnapshotReceiver?
        var toReceiver: [SnapshotMessage] = []
        var now: UInt64 = 1
        while receiver?.isComplete != true {
            now += 3
            try #require(now < 100_000, "seed \(seed): no progress")
            var budget: UInt64 = 300
            try sender.pump(now: now, budget: &budget) { toReceiver.append($0) }
            guard !toReceiver.isEmpty else { continue }
            let message = toReceiver.remove(at: random.oneIn(4) ? Int(random.next() % UInt64(toReceiver.count)) : 0)
            if random.oneIn(5) { continue }
            if random.oneIn(6) { toReceiver.append(message) }
            switch message {
            case .begin(_, _, let names, _):
                if receiver == nil {
                    receiver = try SnapshotReceiver(
                        sender: NodeID(1), transfer: transfer, metadata: metadata, files: names, directory: "target",
                        fileSystem: fileSystem, syncBytes: 64, now: now)
                }
            case .chunk(_, let file, let offset, let position, let checksum, var bytes):
                if random.oneIn(7) { bytes[bytes.startIndex] ^= 1 }
                try receiver?.accept(
                    file: file, offset: offset, position: position, checksum: checksum, bytes, now: now)
            default: break
            }
            if let receiver, !random.oneIn(4) { sender.acknowledge(receiver.received, now: now) }
        }
        try receiver!.finish()
        fileSystem.restart()
        #expect(try fileSystem.list("target") == files.keys.sorted(), "seed \(seed)")
        for (name, bytes) in files {
            #expect(try fileSystem.contents(of: "target/" + name) == bytes, "seed \(seed): \(name)")
        }
    }

    @Test("files that wait for their sync are bounded, empty ones too")
    func waitingSyncs() throws {
        let (fileSystem, background) = (SimulatedFileSystem(seed: 1), ManualBackgroundExecutor())
        let receiver = try SnapshotReceiver(
            sender: NodeID(1), transfer: transfer, metadata: metadata,
            files: (0..<100).map { SnapshotFile(name: "f\($0)", byteCount: 0) }, directory: "target",
            fileSystem: fileSystem, syncBytes: 64, background: background, now: 1)
        for count in [64, 100] {
            #expect(try !receiver.finish())
            #expect(try fileSystem.list("target").count == count)
            background.runAll()
        }
        #expect(try receiver.finish())
    }

    @Test("a sync that fails on another thread is reported, and none follows it")
    func failedSync() throws {
        let background = ManualBackgroundExecutor()
        let syncs = SnapshotJobs(background: background)
        syncs.add { () throws(FileError) in throw FileError(.io, .synchronize, path: "a") }
        syncs.add { Issue.record("it went on") }
        #expect(try syncs.pending() == 2)
        background.runAll()
        #expect(throws: FileError.self) { try syncs.pending() }
    }

    @Test("B28: only a snapshot of sound tables is completed", arguments: [nil, 0, 1] as [Int?], [false, true])
    func B28_damageDoesNotSpread(damaged: Int?, comesDuringTransfer: Bool) throws {
        let (disk, background) = (SimulatedFileSystem(seed: 1), ManualBackgroundExecutor())
        let engine = try Engine.open(
            directory: "tablet", fileSystem: disk, options: EngineOptions(), background: ManualBackgroundExecutor())
        defer { try? engine.close() }
        var random = SeededGenerator(seed: 28)
        for _ in 0..<2 {
            var batch = WriteBatch()
            for _ in 0..<200 { batch.put(random.bytes(8), random.bytes(100)) }
            try engine.write(batch)
            try engine.flush()
        }
        let (_, lent) = try engine.checkpoint(into: "source", lends: true)
        let tables = try disk.list("source").filter(lent.isTable)
        let sender = try SnapshotSender(
            peer: NodeID(2), transfer: transfer, metadata: metadata, directory: "source", lent: lent, fileSystem: disk,
            options: options(), background: background, now: 1)
        var (received, budget) = (UInt64(0), UInt64.max)
        func pump(times: Int) throws {
            for _ in 0..<times {
                sender.acknowledge(received, now: 1)
                try sender.pump(now: 1, budget: &budget) {
                    if case .chunk(_, _, _, _, _, let bytes) = $0 { received += UInt64(bytes.count) }
                }
            }
        }
        try pump(times: comesDuringTransfer ? 5 : 0)
        background.runAll()
        if let damaged { try disk.flipBit(2, ofByte: 15_000, in: "tablet/" + tables[damaged]) }
        try pump(times: 500)
        #expect(try received == tables.map { try disk.size(of: "source/" + $0) }.reduce(0, +))
        background.runAll()
        if damaged == nil {
            try pump(times: 50)
        } else {
            let error = #expect(throws: FileError.self) { try pump(times: 50) }
            #expect(error?.code == .corruption)
        }
        #expect((received == sender.totalBytes) == (damaged == nil))
    }

    @Test("a receiver that forgot the transfer gets it from the start")
    func startOver() throws {
        let fileSystem = SimulatedFileSystem(seed: 1)
        _ = try source(fileSystem)
        let sender = try SnapshotSender(
            peer: NodeID(2), transfer: transfer, metadata: metadata, directory: "source", fileSystem: fileSystem,
            options: options(), now: 1)
        var sent: [SnapshotMessage] = []
        var budget = UInt64.max
        try sender.pump(now: 1, budget: &budget) { sent.append($0) }
        sender.acknowledge(0, now: 1)
        try sender.pump(now: 1, budget: &budget) { sent.append($0) }
        sender.acknowledge(300, now: 2)
        sender.startOver()
        sent = []
        try sender.pump(now: 3, budget: &budget) { sent.append($0) }
        guard case .begin = sent.first else {
            Issue.record("\(sent)")
            return
        }
        #expect(sent.count == 1)
    }

    @Test("a sender never runs further ahead than its window")
    func window() throws {
        let fileSystem = SimulatedFileSystem(seed: 1)
        _ = try source(fileSystem)
        let sender = try SnapshotSender(
            peer: NodeID(2), transfer: transfer, metadata: metadata, directory: "source", fileSystem: fileSystem,
            options: options(), now: 1)
        var bytes = 0
        var budget = UInt64.max
        try sender.pump(now: 1, budget: &budget) { _ in }
        sender.acknowledge(0, now: 1)
        for _ in 0..<10 {
            try sender.pump(now: 2, budget: &budget) {
                if case .chunk(_, _, _, _, _, let slice) = $0 { bytes += slice.count }
            }
        }
        #expect((400...500).contains(bytes))
    }
}
