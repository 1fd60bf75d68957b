import CairnBase
import CairnProtocol
import CairnTestSupport
import Testing

@testable import CairnDatabase

@Suite struct LevelTests {
    private let one = Level.first
    private let two = Level(rawValue: 2)
    private let three = Level(rawValue: 3)
    private let layout = ClusterLayout.spread(
        nodes: (1...3).map {
            NodeDescription(id: NodeID($0), clientAddress: "c\($0)", peerAddress: "p\($0)", httpAddress: "h\($0)")
        },
        dataGroups: 1, replicas: 1)

    private func node(knowing known: ClosedRange<Level>, at level: Level = .first) -> ClusterLevel {
        ClusterLevel(node: NodeID(1), known: known, level: level, release: "1.0")
    }

    private func offer(_ known: ClosedRange<Level>, at level: Level = .first) -> LevelOffer {
        LevelOffer(known: known, cluster: level, release: "2.0")
    }

    @Test func theLevelRisesToWhatAllNodesKnow() throws {
        var own = node(knowing: one...three)
        try own.hear(offer(one...three), from: NodeID(2))
        #expect(own.next(in: layout) == nil, "node 3 has not been heard")
        try own.hear(.implied, from: NodeID(3))
        #expect(own.next(in: layout) == nil && own.agreed(with: NodeID(3)) == one)
        try own.hear(offer(one...two), from: NodeID(3))
        #expect(own.next(in: layout) == two && own.agreed(with: NodeID(2)) == three)
        own.rise(to: two)
        #expect(own.next(in: layout) == nil)
    }

    @Test func aNewClusterDoesNotWaitForAMinorityThatHasNeverRun() throws {
        var own = node(knowing: one...three)
        #expect(own.next(in: layout, hasDialed: true) == nil, "alone it may be an old cluster's emptied node")
        try own.hear(offer(one...three), from: NodeID(2))
        #expect(own.next(in: layout, hasDialed: true) == three)
        try own.hear(offer(one...three, at: two), from: NodeID(2))
        #expect(own.next(in: layout, hasDialed: true) == two, "node 3 may have run at that level")
    }

    @Test func aLostNodeIsNotWaitedFor() throws {
        var own = node(knowing: one...two)
        try own.hear(offer(one...two), from: NodeID(2))
        #expect(own.next(in: try layout.applying(.markLost(NodeID(3)))) == two)
    }

    @Test func aPeerThatHasRisenIsFollowed() throws {
        var own = node(knowing: one...two)
        try own.hear(offer(one...three, at: two), from: NodeID(2))
        #expect(own.next(in: layout) == two)
    }

    @Test func aNodeThatIsTooOldOrTooNewIsNamed() {
        var own = node(knowing: one...two, at: two)
        let old = #expect(throws: ClusterLevel.Mismatch.self) { try own.hear(.implied, from: NodeID(2)) }
        #expect(old?.reason.hasPrefix("node 2 (a release that names no level) is too old") == true)
        for newer in [offer(three...three), offer(one...three, at: three)] {
            let new = #expect(throws: ClusterLevel.Mismatch.self) { try own.hear(newer, from: NodeID(3)) }
            #expect(new?.reason.hasPrefix("node 3 (Cairn 2.0) is too new: it needs level 3") == true)
        }
        #expect(own.agreed(with: NodeID(3)) == nil && own.next(in: layout) == nil)
    }

    @Test func aPeerOfAReleaseThatIsNoLongerSpokenIsToldHowToUpgrade() {
        var own = node(knowing: Level.known)
        let old = #expect(throws: ClusterLevel.Mismatch.self) { try own.hear(.implied, from: NodeID(2)) }
        #expect(old?.reason.hasSuffix("stop all nodes, upgrade them, and start them") == true)
    }

    @Test func anyBytesAreAnOfferThatMakesSenseOrAnError() throws {
        #expect(try LevelOffer(decoding: offer(one...three, at: two).encoded[...]) == offer(one...three, at: two))
        var random = SeededGenerator(seed: 1)
        var read = 0
        for _ in 0..<20_000 {
            let bytes = random.bytes(Int(random.next() % 50)).enumerated().map {
                $0 < 6 ? $1 % ($0 % 2 == 0 ? 4 : 1) : $1
            }
            guard let offer = try? LevelOffer(decoding: bytes[...]) else { continue }
            read += 1
            #expect(offer.known.lowerBound >= one && offer.cluster <= offer.known.upperBound)
            #expect(offer.release?.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7F } ?? true)
        }
        #expect(read > 1_000)
    }

    @Test func aReplicaStopsBeforeAnEntryOfALevelThatItLacks() throws {
        var older = GroupDatabaseOptions()
        older.newestLevel = one
        let (leader, follower) = (try TestGroup(), try TestGroup(options: older))
        leader.database.beginTerm(1)
        leader.database.record(two)
        let payload = try #require(leader.database.takeProposal(nowMilliseconds: 1_000)).payload[...]
        let index = leader.database.appliedIndex + 1
        try leader.database.apply(index: index, term: 1, payload: payload)
        #expect(leader.database.level == two)
        leader.database.record(two)
        #expect(!leader.database.hasProposal, "a level is recorded once")

        let error = #expect(throws: DatabaseError.self) {
            try follower.database.apply(index: index, term: 1, payload: payload)
        }
        #expect(error?.code == .tooNew && follower.database.appliedIndex < index && follower.database.damage == nil)
        let reopened = #expect(throws: DatabaseError.self) {
            try GroupDatabase(engine: leader.engine, group: 1, options: older)
        }
        #expect(reopened?.code == .tooNew)
    }
}
