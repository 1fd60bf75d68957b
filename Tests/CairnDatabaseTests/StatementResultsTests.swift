import CairnBSON
import CairnBase
import CairnProtocol
import CairnTestSupport
import Testing

@testable import CairnDatabase

@Suite struct StatementResultsTests {
    private func encoded(_ results: StatementResults) -> [UInt8] {
        var writer = ByteWriter()
        results.append(to: &writer)
        return writer.bytes
    }

    private func decoded(_ bytes: [UInt8]) throws -> StatementResults {
        var reader = ByteReader(bytes[...])
        return try StatementResults(from: &reader)
    }

    @Test func areStoredInFormat1() {
        var results = StatementResults()
        results[7] = StatementResult(n: 2, nModified: 3, upserted: true, image: [:], after: [9])
        results[-1] = StatementResult(n: 4)
        let fields: [[UInt8]] = [
            [2, 0, 0, 0],
            [255, 255, 255, 255], [4, 0, 0, 0], [0, 0, 0, 0], [0],
            [7, 0, 0, 0], [2, 0, 0, 0], [3, 0, 0, 0], [7], [8, 0, 0, 0, 8, 0, 1, 0], [5, 0, 0, 0, 0], [1, 0, 0, 0, 9],
        ]
        #expect(encoded(results) == Array(fields.joined()))
    }

    @Test(arguments: 1...10 as ClosedRange<UInt64>)
    func behaveAsADictionaryAndSurviveDamage(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var (results, model) = (StatementResults(), [Int32: StatementResult]())
        let statements: Range<Int32> = -3..<12
        for turn: Int32 in 0..<300 {
            var result = StatementResult(n: turn)
            if random.oneIn(2) { result.upserted = Value(String(repeating: "x", count: Int(turn % 40))) }
            if random.oneIn(15) { result.image = ["turn": .int32(turn)] }
            if random.oneIn(4) { result.after = random.bytes(Int(turn % 9)) }
            let statement = Int32.random(in: statements, using: &random)
            model[statement] = random.oneIn(4) ? nil : result
            results[statement] = model[statement]

            try #require(statements.map { results[$0] } == statements.map { model[$0] })
            try #require(Array(results.statements) == model.keys.sorted())
            var bytes = encoded(results)
            try #require(try decoded(bytes) == results)

            bytes[Int.random(in: bytes.indices, using: &random)] = random.bytes(1)[0]
            if let damaged = try? decoded(bytes) { #expect(damaged.statements.allSatisfy { damaged[$0] != nil }) }
        }
    }
}
