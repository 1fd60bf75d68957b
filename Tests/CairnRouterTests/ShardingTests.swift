import CairnBSON
import CairnBase
import CairnDatabase
import CairnProtocol
import CairnQuery
import CairnRaft
import CairnReplication
import Testing

@testable import CairnReplica
@testable import CairnRouter

@Suite("Slots, maps, layouts")
struct ShardingTests {
    @Test func hashSlotsAreEvenOverSequentialKeys() {
        for groups in [2, 6, 7] {
            let chunks = ShardMap.sharded(over: (1...UInt32(groups)).map { GroupID($0) })
            #expect(chunks.first?.slots.lower == 0 && chunks.last?.slots.upper == HashSlot.count)
            let descriptor = CollectionDescriptor(
                id: CollectionID(100), uuid: [UInt8](repeating: 0, count: 16), database: "d", name: "c", chunks: chunks)
            var counts = [GroupID: Int]()
            let total = 30_000
            for number in 0..<total {
                counts[ShardKey.owner(of: .int32(Int32(number)), in: descriptor).group, default: 0] += 1
            }
            for (group, count) in counts {
                let share = Double(count) * Double(groups) / Double(total)
                #expect((0.94...1.06).contains(share), "group \(group) of \(groups): \(share)")
            }
        }
    }

    @Test func C24_valuesThatCompareEqualShareASlot() {
        let ones: [Value] = [.int32(1), .int64(1), .double(1), .decimal128(Decimal128("1.00")!)]
        #expect(Set(ones.map { HashSlot.slot(of: $0) }).count == 1)
        #expect(HashSlot.slot(of: .double(-0.0)) == HashSlot.slot(of: .int32(0)))
    }

    @Test func targetingFindsTheIDAndNothingElse() throws {
        #expect(ShardKey.id(in: ["_id": 5], nil) == 5)
        #expect(ShardKey.id(in: ["_id": ["$eq": 5], "x": 1], nil) == 5)
        #expect(ShardKey.id(in: ["_id": ["a": 5]], nil) == ["a": 5])
        #expect(ShardKey.id(in: ["_id": ["$gt": 5]], nil) == nil)
        #expect(ShardKey.id(in: ["x": 5], nil) == nil)
        #expect(ShardKey.id(in: ["$or": [["_id": 5], ["_id": 6]]], nil) == nil)
        #expect(ShardKey.id(in: ["_id": .regex(RegularExpression(pattern: "a"))], nil) == nil)
        let chunks = ShardMap.sharded(over: [1, 2, 3])
        let descriptor = CollectionDescriptor(
            id: CollectionID(100), uuid: [UInt8](repeating: 0, count: 16), database: "d", name: "c", chunks: chunks)
        #expect(try ShardKey.targets(for: ["x": 1], in: descriptor, nil).groups == [1, 2, 3])
        #expect(try ShardKey.targets(for: ["_id": 1], in: descriptor, nil).groups.count == 1)
        #expect(try ShardKey.targets(for: ["_id": ["$in": []]], in: descriptor, nil).groups.count == 1)
        let loose = try Collation.parse(["locale": "en", "strength": 1])
        #expect(ShardKey.id(in: ["_id": "a"], loose) == nil, "it means several")
        #expect(ShardKey.id(in: ["_id": 5], loose) == 5)
        #expect(try ShardKey.targets(for: ["_id": "a"], in: descriptor, loose).groups == [1, 2, 3])
    }

    @Test func eachGroupIsToldOfTheIDsThatItCanHold() throws {
        let descriptor = CollectionDescriptor(
            id: CollectionID(100), uuid: [UInt8](repeating: 0, count: 16), database: "d", name: "c",
            chunks: ShardMap.sharded(over: [1, 2, 3]))
        let ids = (0..<100).map { Value.int32($0) }
        let filter: Document = ["x": 1, "_id": ["$in": .array(BSONArray(ids))], "y": ["$gt": 2]]
        let targets = try ShardKey.targets(for: filter, in: descriptor, nil)
        #expect(targets.groups == [1, 2, 3])
        var seen: [Value] = []
        for (place, group) in targets.groups.enumerated() {
            let asked = targets.calls(.find, ["filter": .document(filter), "limit": 5], of: descriptor)[place]
                .request.body
            #expect(asked["limit"] == 5)
            let own = try #require(asked["filter"]?.asDocument)
            #expect(own.map(\.name) == ["x", "_id", "y"])
            let list = try #require(own["_id"]?.asDocument?["$in"]?.asArray)
            for id in list {
                #expect(ShardKey.owner(of: id, in: descriptor).group == group)
                seen.append(id)
            }
        }
        #expect(Set(seen) == Set(ids) && seen.count == ids.count)

        let few: Value = ["$in": .array(BSONArray(ids[..<50]))]
        for whole in [
            ["$and": [["_id": few]], "_id": ["$in": .array(BSONArray(ids))]],
            ["$or": [["_id": few]], "_id": ["$in": .array(BSONArray(ids))]],
            ["_id": ["$in": .array(BSONArray(ids)), "$gt": 5]], ["x": 1],
        ] as [Document] {
            let targets = try ShardKey.targets(for: whole, in: descriptor, nil)
            #expect(!targets.haveOwnFilters, "another list may be the one that decides: \(whole)")
        }
    }

    @Test func leadersAreSpreadOverTheNodes() {
        let nodes = (1...3).map { number in
            NodeDescription(
                id: NodeID(rawValue: UInt64(number)), clientAddress: "", peerAddress: "", httpAddress: "")
        }
        let layout = ClusterLayout.spread(nodes: nodes, dataGroups: 6, replicas: 3)
        #expect(layout.dataGroups.count == 6)
        var leaders: [NodeID: Int] = [:]
        for group in layout.groups where group.id != .meta {
            #expect(group.voters.count == 3)
            leaders[group.preferredLeader, default: 0] += 1
        }
        #expect(leaders.values.allSatisfy { $0 == 2 })
    }

    @Test func hintsLearnAndForget() {
        let nodes = (1...3).map { number in
            NodeDescription(
                id: NodeID(rawValue: UInt64(number)), clientAddress: "", peerAddress: "", httpAddress: "")
        }
        let layout = ClusterLayout.spread(nodes: nodes, dataGroups: 1, replicas: 3)
        var hints = LeaderHints(layout: layout)
        let group = GroupID(1)
        hints.note(leader: NodeID(rawValue: 3), of: group)
        #expect(hints.node(leading: group) == NodeID(rawValue: 3))
        hints.note(leader: NodeID(rawValue: 9), of: group)
        #expect(hints.node(leading: group) == NodeID(rawValue: 3), "a node that is no voter cannot lead")
        var asked: Set<NodeID> = []
        for _ in 0..<3 {
            let node = hints.node(leading: group)!
            asked.insert(node)
            hints.doubt(node, of: group)
        }
        #expect(asked.count == 3, "every voter is asked in turn")
    }

    @Test func aReplicaThatNamesAFormerLeaderForEverHidesNoNode() {
        let nodes = (1...5).map { NodeID(rawValue: $0) }
        let layout = ClusterLayout.spread(
            nodes: nodes.map { NodeDescription(id: $0, clientAddress: "", peerAddress: "", httpAddress: "") },
            dataGroups: 1, replicas: 3)
        for stale in nodes {
            for former in nodes where former != stale {
                var hints = LeaderHints(layout: layout)
                var asked: Set<NodeID> = []
                for _ in 0..<2 * nodes.count {
                    let node = hints.node(leading: .meta)!
                    asked.insert(node)
                    if node == stale { hints.note(leader: former, of: .meta) } else { hints.doubt(node, of: .meta) }
                }
                #expect(asked == Set(nodes), "\(stale) names \(former)")
            }
        }
    }

    @Test func catalogEntriesSurviveTheirDocuments() throws {
        let descriptor = CollectionDescriptor(
            id: CollectionID(100), uuid: Array(0..<16), database: "d", name: "c", epoch: 5,
            chunks: ShardMap.whole(in: Chunk.nobody))
        let entry = CatalogEntry(
            descriptor, state: .moving, since: 77, restore: ShardMap.sharded(over: [1, 2, 3]))
        let read = try CatalogEntry(entry.document)
        #expect(read.descriptor == descriptor && read.state == .moving && read.since == 77)
        #expect(read.restore == ShardMap.sharded(over: [1, 2, 3]))
        #expect(entry.document["ns"] == "d.c")
        #expect(CatalogEntry(descriptor, state: .dropping, since: 1).document["ns"] != "d.c")
    }
}
