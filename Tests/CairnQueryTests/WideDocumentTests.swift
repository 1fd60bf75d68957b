import CairnBSON
import Testing

@testable import CairnQuery

/// Work that grows with one document's arrays and fields uses up a share of steps, and no limit.
@Suite struct WideDocumentTests {
    enum Work: CaseIterable {
        case sizes, collatedFilter, uniqueItems, items, enumeration, conditionsOnFields
        case sort, elementMatch, pathsThroughArray, fieldsOfExpression
        case addToSet, pullAll, sortedPush, eachElement, padding, renames

        /// - Parameter size: elements of each of the document's arrays, and fields of its subdocument.
        func prepared(size: Int) throws -> () throws -> Void {
            let document: Document = [
                "numbers": list(size) { Value($0 * 7_919 % size) }, "words": list(size) { .text("w\($0)") },
                "rows": list(size) { ["a": Value($0)] }, "fields": fields(size) { ("f\($0)", 1) },
            ]
            var context = QueryContext()
            func filter(_ text: Document) throws -> () throws -> Void {
                let filter = try Filter(parsing: text, context: context)
                return { _ = try filter.matches(document) }
            }
            func schema(_ rule: Value) throws -> () throws -> Void {
                try filter(["$jsonSchema": ["properties": ["numbers": rule]]])
            }
            func update(_ text: Value) throws -> () throws -> Void {
                let update = try Update(parsing: text)
                return { _ = try update.apply(to: document) }
            }
            switch self {
            case .sizes: return try filter(["$or": list(10) { ["numbers": ["$size": Value($0)]] }])
            case .collatedFilter:
                context.collation = try Collation.parse(["locale": "de"])
                return try filter(["words": "none"])
            case .uniqueItems: return try schema(["uniqueItems": true])
            case .items: return try schema(["items": ["minimum": 0, "bsonType": "number"]])
            case .enumeration: return try schema(["not": ["enum": [1]]])
            case .conditionsOnFields: return try filter(Document((0..<10).map { ("fields.g\($0)", Value.null) }))
            case .sort: return { _ = try SortSpecification(parsing: ["numbers": 1]).keyValues(of: document) }
            case .elementMatch:
                return { _ = try Projection(parsing: ["rows": ["$elemMatch": ["a": -1]]]).apply(document) }
            case .pathsThroughArray: return try filter(["$expr": ["$rows.b", "$rows.c"]])
            case .fieldsOfExpression: return try filter(["$expr": list(10) { .text("$fields.g\($0)") }])
            case .addToSet: return try update(["$addToSet": ["numbers": ["$each": [-1, -2]]]])
            case .pullAll: return try update(["$pullAll": ["numbers": [1, 2]]])
            case .sortedPush: return try update(["$push": ["numbers": ["$each": [1], "$sort": 1]]])
            case .eachElement: return try update(["$inc": ["numbers.$[]": 1]])
            case .padding: return try update(["$set": fields(1) { _ in ("numbers.\(size * 5)", 1) }])
            case .renames: return try update(["$rename": fields(5) { ("fields.g\($0)", .text("h\($0)")) }])
            }
        }
    }

    @Test(arguments: Work.allCases)
    func F04_aWideDocumentEndsAShareAndNoLimit(work: Work) throws {
        let (narrow, wide) = (try work.prepared(size: 20), try work.prepared(size: 8_500))
        try WorkMeter(steps: 2_000).run(narrow)
        let share = WorkMeter(steps: 20_000)
        #expect(throws: QueryError.self) { try share.run(wide) }
        #expect(share.end == .steps)
        let limit = WorkMeter()
        try limit.run { () throws in
            limit.limit(to: 30_000)
            try wide()
        }
    }

    /// Stages that do something so many times for each document.
    private static func stages(_ name: String, times: Int) -> [Document] {
        let sums = fields(times) { ("s\($0)", ["$sum": "$n"]) }
        switch name {
        case "$group": return [["$group": .document(sums.asDocument!.appending("_id", 0))]]
        case "$bucketAuto": return [["$bucketAuto": ["groupBy": "$n", "buckets": 1, "output": sums]]]
        case "$setWindowFields":
            let ranks = fields(times) { ("r\($0)", ["$rank": [:]]) }
            return [["$setWindowFields": ["sortBy": ["n": 1], "output": ranks]]]
        case "$redact": return Array(repeating: ["$redact": "$$DESCEND"], count: times)
        case "$unwind": return Array(repeating: ["$unwind": "$n"], count: times)
        default:
            let patterns = list(times) { .regex(.init(pattern: BSONString("^x\($0)"), options: "")) }
            return [["$match": ["s": ["$in": patterns]]]]
        }
    }

    @Test(arguments: ["$group", "$bucketAuto", "$setWindowFields", "$redact", "$unwind", "$match"], [1, 100])
    func F11_aLongListInAPipelineCountsForEachDocument(name: String, times: Int) throws {
        let executor = try Pipeline(parsing: Self.stages(name, times: times)).makeExecutor()
        executor.feed((0..<100).map { ["n": Value($0), "s": "text"] })
        executor.finishInput()
        let meter = WorkMeter(steps: 20_000)
        try? meter.run { () throws in while case .document = try executor.poll() {} }
        #expect(meter.isSpent == (times > 1))
    }

    @Test(arguments: ["$group", "$bucketAuto"])
    func F09_accumulatorsOfOneLargeValueAreRefusedWhileTheyGrow(name: String) throws {
        let firsts = fields(2_000) { ("f\($0)", ["$first": "$text"]) }
        let stage: Document =
            name == "$group"
            ? ["$group": .document(firsts.asDocument!.appending("_id", 0))]
            : ["$bucketAuto": ["groupBy": "$n", "buckets": 1, "output": firsts]]
        let executor = try Pipeline(parsing: [stage]).makeExecutor()
        executor.feed([["text": .text(String(repeating: "x", count: 4 << 20))]])
        executor.finishInput()
        let error = #expect(throws: QueryError.self) { try executor.poll() }
        #expect(error?.code.rawValue == (name == "$group" ? 292 : 10334))
    }

    @Test func aLimitEndsOtherStepsAndAnInterruptionEndsPasses() throws {
        for isInterrupted in [false, true] {
            let interruption = Interruption()
            let meter = WorkMeter(interruption: interruption)
            var counted = 0
            try? meter.run { () throws in
                meter.limit(to: 1_000)
                while counted < 2_000 {
                    try WorkMeter.pass(50_000)
                    try WorkMeter.count()
                    counted += 1
                    if isInterrupted { interruption.raise() }
                }
            }
            #expect(meter.end == (isInterrupted ? .interruption : .steps))
            #expect(counted == (isInterrupted ? 1 : 1_000))
        }
    }

    @Test func F04_aLongLiteralIsMadeOnceButNotOneThatRepeatsAVariable() throws {
        let literal = list(50_000) { ["a": Value($0)] }
        #expect(try Expression(parsing: literal).program.constant == .some(literal))
        let context = QueryContext(variables: [("long", literal)])
        #expect(try Expression(parsing: ["$$long", "$$long"], context: context).program.constant == nil)
    }

    /// Made whole, each result would have gigabytes.
    @Test(arguments: 0..<4)
    func F09_aResultThatOutgrowsADocumentIsRefusedWhileItGrows(way: Int) throws {
        let text = Value.text(String(repeating: "x", count: 4 << 20))
        let document: Document = [
            "text": text, "rows": list(2_000) { _ in ["a": 1] }, "empty": list(2_000) { _ in [] },
        ]
        let changes: [Value] = [
            ["$set": ["rows.$[].a": text]], ["$set": ["empty.$[].1400000": 1]], [["$set": ["rows.a": "$text"]]],
            [["$project": fields(2_000) { ("f\($0)", "$text") }]],
        ]
        let update = try Update(parsing: changes[way])
        let error = #expect(throws: QueryError.self) { try update.apply(to: document) }
        #expect(error?.code == .bsonObjectTooLarge)
    }
}

private func list(_ count: Int, _ element: (Int) -> Value) -> Value { .array(BSONArray((0..<count).map(element))) }

private func fields(_ count: Int, _ field: (Int) -> (String, Value)) -> Value {
    .document(Document((0..<count).map(field)))
}
