import CairnBase
import CairnDefects
import CairnProtocol
import CairnRaft
import Foundation
import Testing

@testable import CairnServer

@Suite struct ConfigurationTests {
    @Test func aNodeActsAtTheNewestLevelOfItsBuild() throws {
        let configuration = try NodeConfiguration(standaloneIn: "data", port: 27017).validated()
        #expect(configuration.newestLevel == Level.known.upperBound)
    }

    private static let repository = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
        .deletingLastPathComponent()
        .deletingLastPathComponent()

    private func load(_ text: String, flags: [String: String] = [:]) async throws -> NodeConfiguration {
        let file = FileManager.default.temporaryDirectory.appendingPathComponent("cairn-\(UUID().uuidString).yaml")
        try text.write(to: file, atomically: true, encoding: .utf8)
        defer { try? FileManager.default.removeItem(at: file) }
        var usual = ["node.data": "/nowhere"]
        if !text.contains(" id:") { usual["node.id"] = "1" }
        return try await ConfigurationLoader.load(
            file: file.path, flags: flags.merging(usual) { own, _ in own })
    }

    private let minimal = """
        cluster:
          name: test
          nodes:
            - "1 client=127.0.0.1:1001 peer=127.0.0.1:1002 http=127.0.0.1:1003"
            - "2 client=127.0.0.1:2001 peer=127.0.0.1:2002 http=127.0.0.1:2003"
            - "3 client=127.0.0.1:3001 peer=127.0.0.1:3002 http=127.0.0.1:3003"
        """

    @Test func unitsAndCapitalsAreUnderstood() async throws {
        let read = try await load(
            minimal + """

                  rebuild-after-seconds: 2min
                storage: {cache-bytes: 256MiB, reserve-bytes: 1.5 GB}
                raft: {heartbeat-ms: 100ms, quiet-after-ms: 5s}
                log: {level: INFO}
                node: {listen: ["::1", "[::1]:7", "localhost"]}
                """)
        #expect(read.cacheBytesMax == 256 << 20 && read.spaceReserveBytes == 1_500_000_000 && read.logLevel == "info")
        #expect(
            read.heartbeatMilliseconds == 100 && read.quietAfterMilliseconds == 5_000 && read.rebuildAfterSeconds == 120
        )
        #expect(read.clientEndpoints.map(\.description) == ["[::1]:1001", "[::1]:7", "localhost:1001"])
    }

    @Test(arguments: ["", "s", "5MiB", "1.2.3s", "500ms", "-1s", "1e400s", "99999999999999999999h"])
    func whatIsNoWholeNumberOfSecondsIsRefused(text: String) {
        #expect(Quantity.parse(text, for: "storage.ttl-sleep-seconds") == nil)
    }

    @Test(arguments: ["local-3", "local-5"])
    func theShippedConfigurationsAreValid(name: String) async throws {
        let file = Self.repository.appendingPathComponent("cluster-configs/\(name)/cluster.yaml").path
        for node in 1...(name == "local-3" ? 3 : 5) {
            let configuration = try await ConfigurationLoader.load(
                file: file, flags: ["node.id": "\(node)", "node.data": "/nowhere"])
            #expect(configuration.node == NodeID(rawValue: UInt64(node)))
            #expect(configuration.clusterName == name)
            #expect(configuration.replicas == 3)
            #expect(configuration.dataGroups == 6)
            #expect(configuration.address.client.port == 27016 + node)
        }
    }

    @Test func flagsWinOverTheFile() async throws {
        let configuration = try await load(
            minimal + "\nraft:\n  heartbeat-ms: 50\n", flags: ["raft.heartbeat-ms": "70", "node.id": "2"])
        #expect(configuration.heartbeatMilliseconds == 70)
        #expect(configuration.node == NodeID(rawValue: 2))
    }

    @Test func deliberateBugsAreForDebugBuildsAndTestsAlone() async throws {
        func load(_ names: String, isTest: Bool = true) async throws -> [Defect] {
            let flags = ["node.data": "/nowhere", "node.test-commands": "\(isTest)", "defect": names]
            return try await ConfigurationLoader.load(file: nil, flags: flags).defects.list
        }
        if Defects.areCompiledIn {
            #expect(try await load("skipLogSync,countLearners") == [.skipLogSync, .countLearners])
            await #expect(throws: ConfigurationError.self) { try await load("skipLogSink") }
            await #expect(throws: ConfigurationError.self) { try await load("skipLogSync", isTest: false) }
        } else {
            await #expect(throws: ConfigurationError.self) { try await load("skipLogSync") }
        }
    }

    @Test func withoutAFileANodeIsWholeByItself() async throws {
        let configuration = try await ConfigurationLoader.load(
            file: nil, flags: ["node.data": "/nowhere", "node.port": "4000"])
        #expect(configuration.replicas == 1)
        #expect(configuration.address.client.port == 4000)
        #expect(configuration.address.peer.port == 4100)
        #expect(configuration.address.http.port == 5000)
    }

    @Test func memoryHasRoomForTheCacheAndMemtablesUnlessItIsTold() async throws {
        func memory(_ configuration: NodeConfiguration) -> Int {
            configuration.memoryBytes(cache: CacheSize(configuration)) - CacheSize(configuration).bytes
        }
        #expect(memory(try await load(minimal)) == 256 << 20)
        #expect(memory(try await load(minimal + "\nstorage:\n  memtable-bytes: 134217728\n")) == 512 << 20)
        let told = try await load(minimal + "\nstorage:\n  cache-bytes: 8388608\n  memory-bytes: 80000000\n")
        #expect(told.memoryBytes(cache: CacheSize(told)) == 80_000_000)
    }

    @Test(arguments: [
        ("\nraft:\n  heartbeat-ms: soon\n", "raft.heartbeat-ms"), ("\nraft:\n  hartbeat-ms: 50\n", "raft.hartbeat-ms"),
        ("\nraft:\n  heartbeat-ms: 5\n", "raft.heartbeat-ms"), ("\nnonsense:\n  a: 1\n", "nonsense"),
        ("\nraft:\n  election-timeout-ms: 200\n", "raft.election-timeout-ms"), ("\nnode:\n  id: 9\n", "node.id"),
        ("\nstorage:\n  memtable-bytes: 1\n", "storage.memtable-bytes"),
        ("\nstorage:\n  memory-bytes: 1048576\n", "storage.memory-bytes"),
    ])
    func aWrongSettingNamesFileKeyAndFix(addition: String, key: String) async throws {
        let error = await #expect(throws: ConfigurationError.self) { try await load(minimal + addition) }
        #expect(error?.key.hasPrefix(key) == true, "\(String(describing: error))")
        #expect(error?.file?.hasSuffix(".yaml") == true)
        #expect(error?.fix.isEmpty == false)
    }

    @Test func aFileThatIsMissingOrNoYAMLIsNamed() async throws {
        await #expect(throws: ConfigurationError.self) {
            try await ConfigurationLoader.load(file: "/nowhere/cluster.yaml", flags: [:])
        }
        await #expect(throws: ConfigurationError.self) { try await load("cluster: [") }
    }
}
