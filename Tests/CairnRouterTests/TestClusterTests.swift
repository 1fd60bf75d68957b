import Glibc
import Testing

@MainActor @Suite("The tests' own cluster")
struct TestClusterTests {
    @concurrent private static func dawdleOffTheActor() async { usleep(100_000) }

    @Test func timeStandsStillWhileATaskIsSlow() async throws {
        let cluster = try TestCluster(groups: 1)
        let began = cluster.clock.nanoseconds
        cluster.clock.schedule(afterNanoseconds: 2_000_000_000) {}
        _ = try await cluster.runTogether([]) { await Self.dawdleOffTheActor() }
        #expect(cluster.clock.nanoseconds == began)
    }
}
