import CairnBSON
import CairnBase
import CairnProtocol
import CairnTestSupport
import Testing

@testable import CairnRouter

/// One router's memory, and reads whose outcomes a script names.
///
/// - `read CHUNKS [joint] [quota] [version] [: OUTCOME…]` prints each way that is taken. After the outcomes that are
///   named the read is answered.
/// - `wait MILLISECONDS`, `own NODE`, `replicas COUNT`, `set OPTION off`.
private struct ScriptedReads {
    private var memory = ReadMemory()
    private var surroundings = ReadRoute.Surroundings(layout: Self.layout(replicas: 3))
    private var now: UInt64 = 0

    private static func layout(replicas: Int) -> ClusterLayout {
        let nodes = (1...3).map { NodeDescription(id: NodeID($0), clientAddress: "", peerAddress: "", httpAddress: "") }
        let spread = ClusterLayout.spread(nodes: nodes, dataGroups: 6, replicas: replicas)
        return ClusterLayout(nodes: nodes, groups: spread.groups, version: UInt64(replicas))
    }

    private static let outcomes: [String: ReadRoute.Outcome] = [
        "too-long": .tooLong, "node-failed": .nodeFailed, "refused": .refused, "moments-differ": .momentsDiffer,
        "quotas-too-small": .quotasTooSmall,
    ]

    mutating func run(_ command: String) throws -> [String] {
        let words = command.split(separator: " ").map(String.init)
        switch (words[0], UInt64(words[1])) {
        case ("read", let chunks?): return try read(chunks: UInt32(chunks), words)
        case ("wait", let milliseconds?): now += milliseconds * 1_000_000
        case ("own", let node?): surroundings.ownNode = NodeID(node)
        case ("replicas", let count?): surroundings.layout = Self.layout(replicas: Int(count))
        case ("set", _) where words[1] == "joint": surroundings.readsJointly = false
        default: Issue.record("no such command: \(command)")
        }
        return []
    }

    private mutating func read(chunks: UInt32, _ words: [String]) throws -> [String] {
        let collection = CollectionID(100)
        let request = GroupRequest(.find, collection: collection, groups: (1...chunks).map { GroupID($0) })
        let read = ReadRoute.Read(
            collection: collection, chunkCount: Int(chunks), jointRequest: words.contains("joint") ? request : nil,
            hasQuota: words.contains("quota"), hasVersion: words.contains("version"))
        var route = ReadRoute(read, in: surroundings, now: now, &memory) { 0 }
        var ways: [String] = []
        for outcome in try words.drop(while: { $0 != ":" }).dropFirst().map({ try #require(Self.outcomes[$0]) }) + [
            .answered
        ] {
            switch route.way {
            case .joint(let node): ways.append("joint at \(node)")
            case .each(let moment, let usesQuota): ways.append("\(usesQuota ? "quotas" : "each") \(moment)")
            }
            route.note(outcome, now: now, &memory)
        }
        return [ways.joined(separator: ", then ")]
    }
}

@Suite struct ReadRouteTests {
    @Test(arguments: GoldenScript.all(in: "Scripts"))
    func script(_ script: GoldenScript) throws {
        var reads = ScriptedReads()
        try script.check { command in try reads.run(command) }
    }

    @Test func scriptsAreFound() { #expect(GoldenScript.all(in: "Scripts").count >= 4) }

    @Test func groupsWhoseClocksAgreeAreReadAtTheHighestPromise() {
        let promised = [1_000, 1_007, 1_003].map { VersionClock.version(milliseconds: $0) }
        #expect(ReadVersions.agreed(from: promised) == promised[1])
    }

    @Test func groupsThatAreFarApartAgreeOnNoVersion() {
        let promised = [1_000, 100_000].map { VersionClock.version(milliseconds: $0) }
        #expect(ReadVersions.agreed(from: promised) == nil)
    }

    @Test func answersAreOfOneMomentWhenEachLastsUntilTheNewest() {
        func reply(_ seen: UInt64, until settled: UInt64?) -> CursorReply {
            CursorReply(cursor: 0, version: Version(seen), settled: settled.map { Version($0) })
        }
        #expect(ReadVersions.areOneMoment([reply(3, until: 7), reply(7, until: 9)]))
        #expect(!ReadVersions.areOneMoment([reply(3, until: 6), reply(7, until: 9)]))
        #expect(!ReadVersions.areOneMoment([reply(3, until: nil), reply(3, until: 9)]))
    }
}
