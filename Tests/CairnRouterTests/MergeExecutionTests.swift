import CairnBSON
import CairnQuery
import Testing

@testable import CairnRouter

/// Merging parts of pipelines, which begin where the command stands and go on elsewhere when that takes long.
@Suite struct MergeExecutionTests {
    private let documents = (0..<600).map { ["_id": Value($0), "to": Value($0 % 40)] as Document }
    private let towns = (0..<40).map { ["code": Value($0), "name": Value($0 / 3)] as Document }
    private let stages: [Document] = [
        ["$lookup": ["from": "towns", "localField": "to", "foreignField": "code", "as": "town"]],
        ["$unwind": "$town"], ["$group": ["_id": "$town.name", "n": ["$sum": 1]]], ["$sort": ["_id": 1]],
    ]

    /// - Parameter steps: that a step may take before it begins anew elsewhere.
    /// - Returns: the results, and how many steps were taken elsewhere.
    private func run(_ stages: [Document], steps: Int, most: Int) throws -> (results: [Document], elsewhere: Int) {
        let execution = MergeExecution(try Pipeline(parsing: stages))
        var results: [Document] = []
        var elsewhere = 0
        var parts = stride(from: 0, to: documents.count, by: 200).map { Array(documents[$0..<$0 + 200]) }[...]
        var input = MergeExecution.Input.none
        while true {
            let brief = try execution.advanceInline(input, most: most, steps: steps)
            if brief == nil { elsewhere += 1 }
            let step = try brief ?? execution.advance(input, most: most)
            results += step.documents
            switch step.needs {
            case .timeSlice: input = .none
            case .documents: input = parts.popFirst().map { .documents($0) } ?? .end
            case .foreign(let question):
                #expect(question.collection == "towns")
                let found = try Pipeline(parsing: question.pipeline).makeExecutor().run(towns)
                input = .answer(found, isComplete: true)
            case .nothing: return (results, elsewhere)
            }
        }
    }

    @Test(arguments: [1, 3, 1_000])
    func giveTheSameWhereverTheyRunAndWhenTheyMove(most: Int) throws {
        let here = try run(stages, steps: .max, most: most)
        #expect(here.results.count == 14 && here.results[0] == ["_id": 0, "n": 45])
        #expect(most < 1_000 || here.elsewhere == 0)
        for steps in [0, 100, 1_000, 3_000, 5_000, 10_000] {
            let moved = try run(stages, steps: steps, most: most)
            #expect(moved.results == here.results, "\(steps) steps")
            #expect(steps > 1_000 || moved.elsewhere > 0)
        }
    }

    @Test func doNotBeginAnewOnceResultsWereGivenOut() throws {
        let chance: [Document] = [["$set": ["x": ["$rand": [:]]]]]
        for steps in [0, 500, 2_000, .max] {
            let found = try run(chance, steps: steps, most: 7).results
            #expect(found.compactMap { $0["_id"]?.intExactly } == Array(0..<600))
        }
    }

    @Test func endWithTheErrorsOfTheirStages() throws {
        let wrong: [Document] = [["$set": ["x": ["$divide": ["$_id", ["$subtract": ["$to", "$to"]]]]]]]
        #expect(throws: QueryError.self) { _ = try run(wrong, steps: .max, most: 100) }
        #expect(throws: QueryError.self) { _ = try run(wrong, steps: 0, most: 100) }
    }
}
