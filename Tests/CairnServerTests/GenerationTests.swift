import CairnBase
import CairnFiles
import CairnProtocol
import CairnSimulator
import Testing

@testable import CairnServer

@Suite struct GenerationTests {
    @Test func A32_aPeerThatGoesBackAGenerationIsTurnedAwayAlsoAfterARestart() throws {
        let disk = SimulatedFileSystem(seed: 1)
        try disk.createDirectory("data")
        let identity = try NodeIdentity(cluster: "hills", node: NodeID(1), groups: 4, replicas: 3, founders: [])
            .claim("data", disk)
        func admits(_ known: PeerAcquaintances, run: UInt64, generation: Int64) -> Bool {
            (try? known.admit(NodeID(2), as: Introduction(run: run, generation: generation, protections: []))) != nil
        }
        let known = PeerAcquaintances(identity, in: "data", disk)
        try known.admit(NodeID(2), folder: 20, isMember: true)
        #expect(admits(known, run: 7, generation: 5))
        // A connection of the same process that was overtaken.
        #expect(admits(known, run: 7, generation: 4))
        #expect(!admits(known, run: 8, generation: 4))
        try known.rememberGenerations(advancing: true)
        let again = PeerAcquaintances(try #require(try NodeIdentity.read(in: "data", disk)), in: "data", disk)
        #expect(again.generation == 1)
        #expect(!admits(again, run: 7, generation: 4))
        #expect(admits(again, run: 9, generation: 5))
    }
}
