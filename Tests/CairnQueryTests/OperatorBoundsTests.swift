import CairnBSON
import Foundation
import Synchronization
import Testing

@testable import CairnQuery

/// Every operator of the table, on operands that are made to grow.
///
/// Memory is what the kernel says of a process that does nothing else, so it does not rest on the operators' own count.
@Suite struct OperatorBoundsTests {
    @Test func everyOperatorHasOperandsHereThatItTakes() {
        // `$meta` takes a name and no operand, and only behind a search.
        let untried = ExpressionOperators.table.keys.filter { $0 != "$meta" && Trial.all(of: $0).isEmpty }
        #expect(Set(untried) == Set(ExpressionOperators.refused.keys), "give a new operator a shape in `Trial.shapes`")
    }

    @Test func noOperatorOutgrowsItsMemoryOrGrowsOnAfterItsTime() async {
        await #expect(processExitsWith: .success) {
            let operands = Trial.makeOperands()
            var growing: Set<String> = []
            for trial in ExpressionOperators.table.keys.sorted().flatMap(Trial.all) {
                let capped = try trial.run(on: operands, memoryBytesMax: Trial.memoryBytesMax)
                #expect(capped.peakBytes <= Trial.peakBytesMax, "\(trial.text)")
                guard capped.code == .exceededMemoryLimit else { continue }
                let late = try trial.run(on: operands, looksMax: 3)
                #expect(late.peakBytes <= Trial.peakBytesMax, "\(trial.text)")
                if late.code == .maxTimeMSExpired { growing.insert(trial.name) }
            }
            #expect(growing.isSuperset(of: ["$split", "$regexFindAll", "$replaceAll", "$range", "$zip", "$map"]))
        }
    }

    @Test func aSetIsCountedAsItFills() throws {
        let expression = try CairnQuery.Expression(parsing: jsonValue("{'$setUnion': {'$range': [0, 200000]}}"))
        func outcome(bytesMax: Int) -> ErrorCode? {
            let account = MemoryAccount(bytesMax: bytesMax)
            defer { #expect(account.heldBytes == 0) }
            return WorkMeter(memory: account).run { code { _ = try expression.evaluate([:]) } }
        }
        #expect(outcome(bytesMax: 24 << 20) == .exceededMemoryLimit && outcome(bytesMax: 64 << 20) == nil)
    }

    @Test(arguments: [
        "{'$regexFind': {'input': '$commas', 'regex': '$captures'}}",
        "{'$replaceAll': {'input': '$commas', 'find': ',', 'replacement': '$commas'}}",
        "{'$zip': {'inputs': ['$nulls', []], 'useLongestLength': true, 'defaults': [0, '$commas']}}",
    ])
    func aValueEndsAtItsLimitWithoutAnAccount(expression: String) throws {
        let expression = try CairnQuery.Expression(parsing: jsonValue(expression))
        #expect(code { _ = try expression.evaluate(Trial.makeOperands()) } == .bsonObjectTooLarge)
    }
}

/// An operator with one shape of operands.
private struct Trial {
    let name: String
    let text: String
    let expression: CairnQuery.Expression

    /// Of each operand, and what all that is made of them may take.
    private static let operandBytes = 512 << 10
    static let memoryBytesMax = 10 << 20
    /// The count is an estimate, and the allocator needs something too.
    static let peakBytesMax = 16 << 20

    static func makeOperands() -> Document {
        func array(_ element: (Int) -> Value) -> Value {
            var array = ArrayBuilder()
            while array.byteCount < operandBytes { array.append(element(array.count)) }
            return .array(array.finish())
        }
        func text(_ unit: String, count: Int? = nil) -> Value {
            Value(String(repeating: unit, count: count ?? operandBytes / unit.utf8.count))
        }
        var fields = DocumentBuilder()
        for number in 0..<operandBytes / 6 { fields.append(String(number, radix: 36), Value.null) }
        return [
            "commas": text(",", count: 2 * operandBytes), "digits": text("0"), "format": text("%B"),
            "captures": text("(?=(.*))", count: 200), "nulls": array { _ in .null }, "numbers": array { Value($0) },
            "pairs": array { [Value(String($0, radix: 36)), .null] }, "objects": array { ["a": Value($0)] },
            "wide": .document(fields.finish()), "data": .binary(Binary([UInt8](repeating: 1, count: operandBytes))),
            "date": .date(milliseconds: 1_000_000_000_000), "many": 3_000_000,
        ]
    }

    /// Each operator gets those that it can parse.
    private static let shapes = [
        "'$commas'", "'$digits'", "'$nulls'", "'$numbers'", "'$pairs'", "'$objects'", "'$wide'", "'$data'", "{}",
        "['$commas', ',']", "['$digits', '$digits']", "['$numbers', '$numbers']", "['$nulls', '$numbers']",
        "['$wide', '$wide']", "['$numbers', '$many']", "[0, '$many']", "['$commas', 1, '$many']",
        "['$nulls', 1, '$many']",
        "{'input': '$commas', 'regex': ','}", "{'input': '$commas', 'regex': '$captures'}",
        "{'input': '$commas', 'find': ',', 'replacement': '$digits'}", "{'input': '$commas', 'chars': ','}",
        "{'input': '$nulls', 'in': '$commas'}", "{'input': '$nulls', 'cond': true}",
        "{'input': '$nulls', 'initialValue': ',', 'in': {'$concat': ['$$value', '$$value']}}",
        "{'input': '$numbers', 'sortBy': -1}", "{'input': '$objects', 'sortBy': {'a': -1, 'b': 1, 'c': 1}}",
        "{'input': '$numbers', 'n': '$many'}", "{'input': '$numbers', 'method': 'approximate', 'p': [0.5]}",
        "{'input': '$numbers', 'method': 'approximate'}",
        "{'inputs': ['$nulls', '$nulls']}",
        "{'inputs': ['$nulls', []], 'useLongestLength': true, 'defaults': [0, '$digits']}",
        "{'input': '$wide', 'field': 'a'}", "{'input': '$wide', 'field': 'a', 'value': '$commas'}",
        "{'input': '$data', 'to': 'string', 'format': 'hex'}", "{'input': '$digits', 'to': 'binData', 'format': 'hex'}",
        "{'date': '$date', 'format': '$format'}", "{'dateString': '$digits', 'format': '$digits'}",
        "{'date': '$date', 'timezone': '$digits'}", "{'date': '$date', 'unit': '$digits'}", "{'year': '$digits'}",
        "{'startDate': '$date', 'endDate': '$date', 'unit': '$digits'}",
        "{'startDate': '$date', 'amount': 1, 'unit': '$digits'}",
        "{'branches': [{'case': true, 'then': '$commas'}]}", "{'vars': {'a': '$commas'}, 'in': ['$$a', '$$a']}",
    ].map(jsonValue)

    static func all(of name: String) -> [Trial] {
        shapes.compactMap { shape in
            // As an operand of its own, a shape with names only says that a document is made.
            let isNamed = shape.asDocument?.isEmpty == false
            guard !isNamed || make(name, ["unknown": 1]) == nil else { return nil }
            return make(name, shape)
        }
    }

    private static func make(_ name: String, _ shape: Value) -> Trial? {
        var document = DocumentBuilder()
        document.append(name, shape)
        let expression = try? CairnQuery.Expression(parsing: .document(document.finish()))
        return expression.map { Trial(name: name, text: "\(name): \(shape)", expression: $0) }
    }

    /// - Parameter looksMax: how often the meter may look at the clock before the time is over.
    func run(
        on operands: Document, memoryBytesMax: Int? = nil, looksMax: Int = 100
    ) throws -> (code: ErrorCode?, peakBytes: Int) {
        let looks = Atomic(0)
        let meter = WorkMeter(memory: memoryBytesMax.map { MemoryAccount(bytesMax: $0) }) {
            looks.add(1, ordering: .relaxed).newValue > looksMax
        }
        let before = try Self.resetPeak()
        let code = meter.run { CairnQueryTests.code { _ = try expression.evaluate(operands) } }
        return (code, try Self.peakBytes() - before)
    }

    private static func resetPeak() throws -> Int {
        // Freed memory that stayed with the process would hide as much of the next peak.
        typealias Trim = @convention(c) (Int) -> Int32
        if let trim = dlsym(nil, "malloc_trim") { _ = unsafeBitCast(trim, to: Trim.self)(0) }
        let file = try #require(FileHandle(forWritingAtPath: "/proc/self/clear_refs"))
        try file.write(contentsOf: Data("5".utf8))
        try file.close()
        return try peakBytes()
    }

    private static func peakBytes() throws -> Int {
        let status = try #require(try FileHandle(forReadingAtPath: "/proc/self/status")?.readToEnd())
        let label = try #require(status.range(of: Data("VmHWM:".utf8)))
        let digits = status[label.upperBound...].drop { $0 <= 0x20 }.prefix { $0 > 0x20 }
        return try #require(Int(String(decoding: digits, as: UTF8.self))) << 10
    }
}
