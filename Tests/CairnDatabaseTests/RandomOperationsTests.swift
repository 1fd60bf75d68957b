import CairnBSON
import CairnProtocol
import CairnQuery
import CairnSimulator
import CairnStorage
import CairnTestSupport
import Testing

@testable import CairnDatabase

/// Random documents and commands, the same for the same seed.
struct Workload {
    var random: SeededGenerator

    init(seed: UInt64) { random = SeededGenerator(seed: seed) }

    mutating func scalar() -> Value {
        switch Int.random(in: 0..<8, using: &random) {
        case 0: nil
        case 1: Value(["x", "y", "zz", ""][Int.random(in: 0..<4, using: &random)])
        case 2: .double(Double(Int.random(in: 0..<6, using: &random)) / 2)
        case 3: true
        default: Value(Int.random(in: 0..<6, using: &random))
        }
    }

    mutating func value() -> Value {
        switch Int.random(in: 0..<6, using: &random) {
        case 0: .array(BSONArray((0..<Int.random(in: 0..<4, using: &random)).map { _ in scalar() }))
        case 1: ["x": scalar(), "y": scalar()]
        default: scalar()
        }
    }

    mutating func document(_ id: Int) -> Document {
        var builder = DocumentBuilder()
        builder.append("_id", Value(id))
        for name in ["a", "b", "c"] where !random.oneIn(4) { builder.append(name, value()) }
        return builder.finish()
    }

    mutating func condition() -> Value {
        switch Int.random(in: 0..<7, using: &random) {
        case 0: ["$gt": scalar()]
        case 1: ["$lte": scalar()]
        case 2: ["$in": [scalar(), scalar(), scalar()]]
        case 3:
            ["$gte": Value(Int.random(in: 0..<3, using: &random)), "$lt": Value(Int.random(in: 2..<6, using: &random))]
        case 4: ["$exists": .bool(random.oneIn(2))]
        case 5: ["$ne": scalar()]
        default: scalar()
        }
    }

    mutating func filter() -> Document {
        var builder = DocumentBuilder()
        if random.oneIn(12) {
            builder.append("_id", Value(Int.random(in: 0..<60, using: &random)))
        } else if random.oneIn(5) {
            let lower = Int.random(in: 0..<60, using: &random)
            builder.append("_id", ["$gte": Value(lower), "$lt": Value(lower + Int.random(in: 0..<20, using: &random))])
        }
        for name in ["a", "b", "c", "a.x"] where random.oneIn(3) { builder.append(name, condition()) }
        if random.oneIn(8) {
            builder.append("$or", BSONArray([["a": condition()], ["b": condition()]] as [Value]))
        }
        return builder.finish()
    }

    mutating func write() -> (GroupOperation, Document) {
        let name = ["a", "b", "c"][Int.random(in: 0..<3, using: &random)]
        switch Int.random(in: 0..<8, using: &random) {
        case 0, 1, 2: return (.insert, document(Int.random(in: 0..<60, using: &random)))
        case 3: return (.delete, ["q": .document(filter()), "limit": 1])
        case 4: return (.update, ["q": .document(filter()), "u": ["$set": [(name): value()]], "multi": true])
        case 5:
            return (
                .update, ["q": .document(filter()), "u": ["$unset": [(name): ""]], "multi": .bool(random.oneIn(2))]
            )
        case 6: return (.update, ["q": .document(filter()), "u": ["$set": [(name + ".x"): scalar()]], "multi": true])
        default:
            let id = Value(Int.random(in: 0..<60, using: &random))
            return (.update, ["q": ["_id": id], "u": ["$set": [(name): value()]], "upsert": true])
        }
    }
}

@Suite struct RandomOperationsTests {
    static let indexes: [IndexDescriptor] = [
        .on(1, ["a": 1]), .on(2, ["b": -1, "a": 1]), .on(3, ["c": 1], sparse: true), .on(4, ["a.x": 1, "a.y": -1]),
        .on(5, ["c": 1, "b": 1], partial: ["b": ["$gt": 1]]),
    ]

    /// A group with indexes and one without answer alike, and hold the same documents, in whichever order they lie.
    @Test(arguments: [1, 2, 3, 4, 5, 6] as [UInt64])
    func indexesChangeNoAnswer(seed: UInt64) throws {
        var workload = Workload(seed: seed)
        let plain = try TestGroup(seed: seed)
        let indexed = try TestGroup(seed: seed + 100)
        try plain.start()
        try indexed.start(
            seed % 2 == 0 ? Self.indexes : [], layout: [.bySlot, .byID, .byBirth, .byBirth][Int(seed / 2 % 4)])
        for step in 0..<300 {
            if seed % 2 == 1, step == 100 {
                for index in Self.indexes {
                    try indexed.addIndex(index)
                    try indexed.run(
                        indexed.request(.buildIndex, ["index": Value(Int(index.id.rawValue)), "steps": 1_000]))
                }
            }
            let (operation, statement) = workload.write()
            // Which document a limited write picks may depend on the plan; several are all the same.
            let isOrderFree = operation == .insert || statement["multi"] == true || statement["upsert"] == true
            guard isOrderFree else { continue }
            let left = try plain.run(plain.request(operation, [:], [statement])).body
            let right = try indexed.run(indexed.request(operation, [:], [statement])).body
            // How far a multi-update came before its error depends on the plan, and a compound index refuses parallel
            // arrays that the other group takes: bring both together again.
            if operation != .insert || left != right, left["writeErrors"] != nil || right["writeErrors"] != nil {
                for group in [plain, indexed] { try group.delete([:]) }
                continue
            }
            #expect(left == right, "seed \(seed), step \(step): \(operation) \(statement)")
            let filter = workload.filter()
            let expected = try plain.find(filter, ["sort": ["_id": 1]])
            #expect(
                try indexed.find(filter, ["sort": ["_id": 1]]) == expected, "seed \(seed), step \(step): find \(filter)"
            )
            let n = try indexed.run(indexed.request(.count, ["query": .document(filter)])).body["n"]
            #expect(n == Value(expected.count), "seed \(seed), step \(step): count \(filter)")
            let order: Document = ["b": -1, "a": 1]
            // Parallel arrays cannot be sorted, whoever has them.
            guard let byOrder = try? plain.find(filter, ["sort": .document(order)]) else { continue }
            let indexedByOrder = try indexed.find(filter, ["sort": .document(order)])
            let keys = try byOrder.map { try key($0, order) }
            #expect(
                try keys == indexedByOrder.map { try key($0, order) }, "seed \(seed), step \(step): sort of \(filter)")
        }
        try indexed.validate("seed \(seed)")
    }

    private func key(_ document: Document, _ order: Document) throws -> [Value] {
        try SortSpecification(parsing: order).keyValues(of: document)
    }

    /// The state after every power cut is the state after a prefix of the log, and the rest of the log leads on to the
    /// same end.
    @Test(arguments: [1, 2, 3] as [UInt64])
    func A30_B30_everyPowerCutLeavesAPrefixAndWholeIndexes(seed: UInt64) throws {
        var engineOptions = EngineOptions()
        engineOptions.memtableBytesMax = 6_000
        // The reference: hashes after each entry.
        var workload = Workload(seed: seed)
        let reference = try TestGroup(seed: seed)
        try reference.start(Self.indexes, layout: seed == 2 ? .byID : .byBirth)
        var hashes: [UInt64: UInt64] = [reference.database.appliedIndex: try reference.database.contentHash()]
        for step in 0..<60 {
            let (operation, statement) = workload.write()
            let session: SessionStamp? = operation == .insert ? .test(UInt64(step % 3), Int64(step)) : nil
            try reference.run(reference.request(operation, [:], [statement], session: session))
            hashes[reference.database.appliedIndex] = try reference.database.contentHash()
        }
        let last = reference.database.appliedIndex

        var cut = 1
        var cuts = 0
        while true {
            let victim = try TestGroup(seed: seed &* 1_000 &+ UInt64(cut), engineOptions: engineOptions)
            victim.log = reference.log
            victim.files.cutPower(afterOperations: cut)
            var applied: UInt64 = 0
            do {
                while victim.database.appliedIndex < last {
                    let index = victim.database.appliedIndex + 1
                    let entry = victim.log[Int(index) - 1]
                    if entry.payload.isEmpty {
                        try victim.database.applyEmpty(index: index, term: entry.term)
                    } else {
                        try victim.database.apply(index: index, term: entry.term, payload: entry.payload[...])
                    }
                    applied = index
                    victim.background.runAll()
                }
            } catch {
                #expect(victim.files.isPowerOff, "seed \(seed), cut \(cut): \(error)")
            }
            let isDone = applied == last
            let durable = victim.database.durableIndex
            victim.files.restart()
            try victim.reopen()
            let recovered = victim.database.appliedIndex
            #expect(recovered >= durable && recovered <= applied + 1, "seed \(seed), cut \(cut)")
            if let expected = hashes[recovered] {
                #expect(try victim.database.contentHash() == expected, "seed \(seed), cut \(cut), index \(recovered)")
            }
            if victim.database.descriptor(of: TestGroup.collection) != nil {
                try victim.validate("seed \(seed), cut \(cut), index \(recovered)")
            }
            try victim.applyAll()
            #expect(try victim.database.contentHash() == hashes[last], "seed \(seed), cut \(cut)")
            cuts += 1
            if isDone { break }
            cut += 5
        }
        #expect(cuts > 10)
    }
}
