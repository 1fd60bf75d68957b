import CairnBSON
import CairnQuery
import Testing

/// A number that a client sends must not end a node, however large it is: the operation answers or fails. What traps
/// ends this process.
@Suite struct NumbersAtTheirEndsTests {
    private static let numbers: [Value] = [
        .int64(.max), .int64(.min), .int64(.max - 1), .int32(.max), .int32(.min), 0, -1, 1, 2, .double(1e308),
        .double(-1e308), .double(.nan), .double(.infinity), .double(-.infinity), .double(0.5), .double(0x1p63),
        .decimal128(.infinity), .decimal128(Decimal128("9.999999999999999999999999999999999E+6144")!),
        .decimal128(Decimal128("1E-6176")!),
    ]

    private let documents: [Document] = (0..<4).map { number in
        [
            "_id": Value(number), "x": Value(number), "a": [1, 2, 3], "big": .int64(.max - Int64(number)),
            "d": .date(milliseconds: Int64(number) * 86_400_000),
        ]
    }

    @Test(arguments: [
        "$add", "$subtract", "$multiply", "$divide", "$mod", "$pow", "$log", "$atan2", "$round", "$trunc", "$range",
        "$avg", "$stdDevPop", "$bitXor",
    ])
    func operatorsAnswerOrFail(name: String) {
        withAllPairs { a, b in try evaluate(Document([(name, Value.array([a, b]))])) }
    }

    @Test(arguments: ["year", "quarter", "month", "week", "day", "hour", "minute", "second", "millisecond"] as [Value])
    func dateArithmeticAnswersOrFails(unit: Value) {
        withAllPairs { a, b in
            try evaluate([
                "$dateAdd": ["startDate": ["$toDate": a], "unit": unit, "amount": b, "timezone": "Asia/Tokyo"]
            ])
        }
        withAllPairs { a, b in try evaluate(["$dateTrunc": ["date": ["$toDate": a], "unit": unit, "binSize": b]]) }
        withAllPairs { a, b in
            try evaluate(["$dateDiff": ["startDate": ["$toDate": a], "endDate": ["$toDate": b], "unit": unit]])
        }
    }

    @Test func otherExpressionsAnswerOrFail() {
        withAllPairs { a, b in try evaluate(["$dateFromParts": ["year": 9999, "month": a, "second": b]]) }
        withAllPairs { a, b in try evaluate(["$substrCP": ["abcd", a, b]]) }
        withAllPairs { a, b in try evaluate(["$slice": ["$a", a, b]]) }
        withAllPairs { a, b in try evaluate(["$indexOfArray": ["$a", 2, a, b]]) }
        withAll(Self.numbers) { a in
            try evaluate([
                "$dateToString": ["date": ["$toDate": a], "format": "%Y %G %V %j %U", "timezone": "Europe/Paris"]
            ])
        }
    }

    @Test func stagesAnswerOrFail() {
        withAllPairs { a, b in
            try run([["$sort": ["x": 1]], ["$skip": a], ["$skip": b], ["$limit": a], ["$limit": b]])
        }
        withAllPairs { a, b in try run([["$limit": b], ["$skip": a], ["$sort": ["x": 1]], ["$limit": 1]]) }
        withAllPairs { a, b in try run([["$densify": ["field": "x", "range": ["step": b, "bounds": [0, a]]]]]) }
        withAllPairs { a, b in
            try run([["$bucketAuto": ["groupBy": ["$cond": [["$lt": ["$x", 2]], a, b]], "buckets": 3]]])
        }
    }

    @Test func windowsAnswerOrFail() {
        func window(sortedBy order: Value, _ output: Value) throws {
            try run([["$setWindowFields": ["sortBy": order, "output": ["s": output]]]])
        }
        withAllPairs { a, b in try window(sortedBy: ["x": 1], ["$sum": "$big", "window": ["documents": [a, b]]]) }
        withAllPairs { a, b in try window(sortedBy: ["x": 1], ["$sum": "$big", "window": ["range": [a, b]]]) }
        withAllPairs { a, b in
            try window(sortedBy: ["d": 1], ["$sum": "$x", "window": ["range": [a, b], "unit": "month"]])
        }
        withAll(Self.numbers) { a in try window(sortedBy: ["x": 1], ["$shift": ["output": "$x", "by": a]]) }
    }

    @Test func updatesAnswerOrFail() {
        func update(_ specification: Value) throws {
            let parsed = try Update(parsing: specification)
            try withEachDocument { _ = try parsed.apply(to: $0) }
        }
        withAllPairs { a, b in try update(["$inc": ["big": a, "x": b]]) }
        withAllPairs { a, b in try update(["$mul": ["big": a, "x": b]]) }
        withAllPairs { a, b in try update(["$push": ["a": ["$each": [1], "$position": a, "$slice": b]]]) }
        withAll(Self.numbers) { a in try update(["$pop": ["a": a]]) }
    }

    @Test func filtersAndProjectionsAnswerOrFail() {
        func filter(_ specification: Document) throws {
            let parsed = try Filter(parsing: specification)
            _ = parsed.bounds(on: "x", multikey: false)
            try withEachDocument { _ = try parsed.matches($0) }
        }
        withAllPairs { a, b in try filter(["big": ["$mod": [a, b]]]) }
        withAllPairs { a, b in try filter(["x": ["$gt": a, "$lt": b]]) }
        withAll(Self.numbers) { a in try filter(["a": ["$size": a]]) }
        withAllPairs { a, b in
            let projection = try Projection(parsing: ["a": ["$slice": [a, b]]])
            try withEachDocument { _ = try projection.apply($0) }
        }
    }

    private func withAllPairs(at location: SourceLocation = #_sourceLocation, _ body: (Value, Value) throws -> Void) {
        withAll(Self.numbers.flatMap { a in Self.numbers.map { (a, $0) } }, at: location) { try body($0.0, $0.1) }
    }

    /// Runs `body` with every input. It may fail for some, but not for all: the numbers include ordinary ones, so an
    /// operation that never answers is misspelt, and no number has reached its arithmetic.
    private func withAll<Input>(
        _ inputs: [Input], at location: SourceLocation = #_sourceLocation, _ body: (Input) throws -> Void
    ) {
        var failures: [any Error] = []
        for input in inputs {
            do { try body(input) } catch { failures.append(error) }
        }
        #expect(failures.count < inputs.count, "it never answers: \(failures.prefix(1))", sourceLocation: location)
    }

    /// Throws the first failure only after every document has had its turn.
    private func withEachDocument(_ body: (Document) throws -> Void) throws {
        for result in documents.map({ document in Result { try body(document) } }) { try result.get() }
    }

    private func evaluate(_ expression: Document) throws {
        try run([["$project": ["r": .document(expression)]]])
    }

    private func run(_ stages: [Document]) throws {
        let executor = try Pipeline(parsing: stages).makeExecutor()
        for document in documents { executor.feed(document) }
        executor.finishInput()
        var count = 0
        while count < 100, case .document = try executor.poll() { count += 1 }
    }
}
