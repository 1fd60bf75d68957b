import CairnBSON
import CairnClient
import Foundation
import Logging
import ServiceLifecycle
import Testing

@testable import CairnServer

/// A real node in this process, on free ports and in a folder of its own.
func withNode(_ body: (String) async throws -> Void) async throws {
    let directory = FileManager.default.temporaryDirectory.appendingPathComponent("cairn-\(UUID().uuidString)")
    defer { try? FileManager.default.removeItem(at: directory) }
    var attempt = 0
    while true {
        attempt += 1
        let port = Int.random(in: 20_000...31_000)
        var configuration = NodeConfiguration(standaloneIn: directory.path + "/\(attempt)", port: port)
        configuration.heartbeatMilliseconds = 50
        configuration.electionTimeoutMilliseconds = 300
        var logger = Logger(label: "test")
        logger.logLevel = .error
        let node = Node(configuration: try configuration.validated(), arguments: [], logger: logger)
        let group = ServiceGroup(
            configuration: .init(
                services: [.init(service: node, successTerminationBehavior: .gracefullyShutdownGroup)], logger: logger))
        let running = Task { try await group.run() }
        do {
            let address = "127.0.0.1:\(port)"
            try await untilReady(address, running)
            do { try await body(address) } catch {
                await group.triggerGracefulShutdown()
                try? await running.value
                throw error
            }
            await group.triggerGracefulShutdown()
            try await running.value
            return
        } catch let error as ConfigurationError where attempt < 5 {
            _ = error  // the port was taken: another one
        }
    }
}

func untilReady(_ address: String, _ running: Task<Void, any Error>) async throws {
    for _ in 0..<200 {
        if let client = try? await CairnClient.connect(to: address) {
            defer { Task { await client.close() } }
            if (try? await client.run(["listDatabases": 1], in: "admin", timeout: .seconds(5))) != nil { return }
        }
        try await Task.sleep(for: .milliseconds(50))
    }
    try await running.value
    Issue.record("the node did not become ready")
}
