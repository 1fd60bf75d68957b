import CairnBase
import CairnRaft
import Foundation
import Testing

@testable import CairnServer

@Suite("The block cache goes by the memory that there is")
struct CacheSizeTests {
    private static let gibibyte = 1 << 30

    /// A machine's `/proc` and `/sys`, as far as they are asked.
    private func memory(_ files: [String: String]) throws -> UsableMemory {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("cairn-\(UUID().uuidString)")
        defer { try? FileManager.default.removeItem(at: root) }
        for (path, text) in files {
            let file = root.appendingPathComponent(path)
            try FileManager.default.createDirectory(
                at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
            try text.write(to: file, atomically: true, encoding: .utf8)
        }
        return UsableMemory.read(root: root.path)
    }

    private static let machine = ["proc/meminfo": "MemTotal:       16777216 kB\nMemFree:         1000 kB\n"]

    private func memory(_ group: String, _ limits: [String: String]) throws -> Int {
        var files = Self.machine
        files["proc/self/cgroup"] = group
        for (path, text) in limits { files["sys/fs/cgroup/\(path)"] = text }
        return try memory(files).bytes >> 20
    }

    @Test("Without a limit, the machine's memory counts")
    func unlimited() throws {
        #expect(try memory(Self.machine).bytes == 16 * Self.gibibyte)
        #expect(try memory("0::/user.slice\n", ["user.slice/memory.max": "max\n"]) == 16_384)
        // Version 1 says it with a number beyond any memory.
        let none = "9223372036854771712\n"
        #expect(try memory("4:memory:/\n0::/\n", ["memory/memory.limit_in_bytes": none]) == 16_384)
    }

    @Test("The smallest limit of the control groups above a process counts, in both versions")
    func controlGroups() throws {
        let limits = ["memory.max": "max\n", "a/memory.max": "4294967296\n", "a/b/memory.max": "8589934592\n"]
        #expect(try memory("0::/a/b\n", limits) == 4_096)
        #expect(try memory("0::/a/b\n", ["a/b/memory.high": "1073741824\n"]) == 1_024)
        let old = ["memory/docker/x/memory.limit_in_bytes": "2147483648\n"]
        #expect(try memory("7:cpu:/other\n6:hugetlb,memory:/docker/x\n", old) == 2_048)
    }

    @Test("A container that sees its own group at the top is limited by it, whatever path it is told")
    func containers() throws {
        #expect(try memory("0::/\n", ["memory.max": "1073741824\n"]) == 1_024)
        #expect(
            try memory("6:memory:/docker/x\n", ["memory/memory.limit_in_bytes": "536870912\n"]) == 512)
    }

    @Test("Where nothing can be read, a node takes little")
    func nothing() throws { #expect(try memory([:]).bytes == Self.gibibyte) }

    private func size(
        _ mebibytes: Int, hosts: [String] = ["10.0.0.1"], _ change: (inout NodeConfiguration) -> Void = { _ in }
    ) -> Int {
        var configuration = NodeConfiguration(standaloneIn: "/nowhere")
        configuration.nodes = hosts.enumerated().map { number, host in
            let endpoint = SocketEndpoint(host: host, port: 1_000 + number)
            return NodeAddress(
                id: NodeID(rawValue: UInt64(number + 1)), client: endpoint, peer: endpoint, http: endpoint)
        }
        change(&configuration)
        let memory = UsableMemory(bytes: mebibytes << 20, source: "a test")
        return CacheSize(configuration, in: memory).bytes >> 20
    }

    @Test("It takes half of what memtables and queries leave, and never more than a quarter of little memory")
    func shares() {
        #expect(size(24_576) == (24_576 - 1_280) / 2)
        #expect(size(2_048) == 640)
        #expect(size(1_024) == 256)
        #expect(size(512) == 128)
    }

    @Test("Queries get a quarter of the memory, between 64 MiB and 1 GiB")
    func queries() {
        let configuration = NodeConfiguration(standaloneIn: "/nowhere")
        let shares = [128, 512, 2_048, 24_576].map {
            configuration.queryBytes(in: UsableMemory(bytes: $0 << 20, source: "a test")) >> 20
        }
        #expect(shares == [64, 128, 512, 1_024])
    }

    @Test("Nodes on one machine get equal shares of it, and those elsewhere count for nothing")
    func neighbours() {
        let together = size(24_576, hosts: ["127.0.0.1", "localhost", "127.0.0.1"])
        #expect(together == size(8_192))
        #expect(size(24_576, hosts: ["10.0.0.1", "10.0.0.2", "10.0.0.3"]) == size(24_576))
    }

    @Test("What the configuration says wins, and a limit for all memory leaves half of it for memtables")
    func told() {
        #expect(size(24_576) { $0.cacheBytesMax = 0 } == 0)
        #expect(size(24_576) { $0.cacheBytesMax = 64 << 20 } == 64)
        #expect(size(24_576) { $0.memoryBytesMax = 600 << 20 } == 300)
    }
}
