import CairnBSON
import CairnTestSupport
import Foundation
import Testing

@testable import CairnQuery
@testable import CairnServer

/// The page that says what of MongoDB 8.0's language is supported is made from the code: every name is put to the
/// parsers, and what they say goes into the table. After an intended change, run with `CAIRN_REWRITE=1` and commit the
/// difference.
@Suite("The page of supported operations")
struct SupportedOperationsTests {
    private static let repository = URL(fileURLWithPath: #filePath)
        .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()
    private static let page = repository.appending(
        path: "Sources/cairn/Cairn.docc/Compatibility.md")

    @Test("The page agrees with the code")
    func pageIsCurrent() throws {
        let old = try String(contentsOf: Self.page, encoding: .utf8)
        // The prose above the tables is written by hand.
        let tables = try #require(old.range(of: "\n## Commands\n"))
        let made = String(old[...tables.lowerBound]) + (try Self.markdown())
        if ProcessInfo.processInfo.environment["CAIRN_REWRITE"] == "1" {
            try made.write(to: Self.page, atomically: true, encoding: .utf8)
        }
        let written = try String(contentsOf: Self.page, encoding: .utf8)
        #expect(written == made, "the page is stale: run this test with CAIRN_REWRITE=1 and commit the page")
    }

    @Test("Names that exist nowhere are told from those that are known")
    func unknownNames() {
        #expect(Self.stage("$noSuchStage") == .unknown(code: 40324))
        #expect(Self.expression("$noSuchOperator") == .unknown(code: 168))
        #expect(Self.filter("$noSuchOperator") == .unknown(code: 2))
        #expect(Self.update("$noSuchOperator") == .unknown(code: 9))
        #expect(Self.stage("$match") == .supported)
        #expect(Self.expression("$add") == .supported)
        #expect(Self.filter("$elemMatch") == .supported)
        #expect(Self.update("$push") == .supported)
    }

    // MARK: - The page

    private static func markdown() throws -> String {
        let names = try JSONDecoder().decode(
            [String: [String]].self,
            from: try Data(contentsOf: repository.appending(path: "scripts/lib/mongodb-8-names.json")))
        let sections: [(title: String, key: String, about: String, judge: (String) -> Support)] = [
            ("Commands", "commands", "", command),
            ("Aggregation stages", "stages", "", stage),
            ("Expression operators", "expressions", "", expression),
            ("Accumulators of $group", "accumulators", "", accumulator),
            ("Window functions of $setWindowFields", "window functions", "", windowFunction),
            ("Query operators", "filters", "", filter),
            ("Update operators", "updates", "Pipelines as updates are supported as well.", update),
            (
                "Projection operators of find", "projections",
                "`$positional` stands for `array.$`. `$meta` has `recordId`, `sortKey`, `textScore`,\n"
                    + "`geoNearDistance` and `geoNearPoint`.",
                projection
            ),
        ]
        var text = ""
        for section in sections {
            let judged = names[section.key, default: []].map { ($0, section.judge($0)) }
            let count = judged.filter { $0.1 == .supported }.count
            text += "## \(section.title)\n\n\(count) of \(judged.count) are supported."
            if !section.about.isEmpty { text += " " + section.about }
            text += "\n\n"
            var listed: [Support] = []
            for support in [.supported] + judged.map(\.1) where !listed.contains(support) {
                listed.append(support)
                text += item(support.text, judged.filter { $0.1 == support }.map(\.0))
            }
            text += "\n"
            if section.key == "commands" {
                let own = CommandTable().commands.filter { !names[section.key, default: []].contains($0.name) }
                text += "Commands beside those of MongoDB 8.0's documentation:\n\n| Name | What it does |\n|---|---|\n"
                for command in own.sorted(by: { $0.name < $1.name }) {
                    text += "| `\(command.name)` | \(command.help) |\n"
                }
                text += "\n"
            }
        }
        return text.trimmingCharacters(in: .newlines) + "\n"
    }

    /// An item of a list, in lines of 120 columns.
    private static func item(_ label: String, _ names: [String]) -> String {
        var lines = ["- \(label):"]
        for word in names.map({ "`\($0)`" }).joined(separator: ", ").split(separator: " ") {
            if lines[lines.count - 1].count + word.count >= 120 { lines.append(" ") }
            lines[lines.count - 1] += " " + word
        }
        return lines.joined(separator: "\n") + "\n"
    }

    // MARK: - Asking

    enum Support: Equatable {
        case supported
        /// Known, and refused.
        case refused(code: Int32, String)
        case unknown(code: Int32)

        var text: String {
            switch self {
            case .supported: "Supported"
            case .refused(let code, let reason): "Refused with code \(code) (\(reason))"
            case .unknown(let code): "Not known, code \(code)"
            }
        }
    }

    private static func command(_ name: String) -> Support {
        guard let help = CommandTable()[BSONString(name)]?.help else {
            return .unknown(code: ErrorCode.commandNotFound.rawValue)
        }
        let advice = help.trimmingPrefix("is refused: ").prefix { $0 != "," && $0 != ";" }
        return help.hasPrefix("is refused: ")
            ? .refused(code: ErrorCode.commandNotSupported.rawValue, String(advice)) : .supported
    }

    /// Operands of many shapes; a name whose parser takes one, or complains of its shape, is known.
    private static let operands: [Value] = [
        .int32(1), .string("a"), .string("$a"), .bool(true), .document([:]), .array([]), .document(["a": 1]),
        .array([1]), .string("recordId"),
        .array([1, 2]), .array(["$a", "$b"]), .array([["a": 1]]), .array([1, 2, 3]), .null,
    ]

    private static func judge(
        _ operands: [Value] = operands, unknown: (QueryError) -> Bool, _ parse: (Value) throws(QueryError) -> Void
    ) -> Support {
        for operand in operands {
            do throws(QueryError) {
                try parse(operand)
                return .supported
            } catch {
                if unknown(error) { return .unknown(code: error.code.rawValue) }
                if error.message.contains("not supported") || error.code == .notImplemented {
                    return .refused(code: error.code.rawValue, error.message)
                }
            }
        }
        return .supported
    }

    private static func stage(_ name: String) -> Support {
        judge(unknown: { $0.code == .unrecognizedStage }) { (operand) throws(QueryError) in
            _ = try Pipeline(parsing: [Document([(name, operand)])])
        }
    }

    private static func expression(_ name: String) -> Support {
        judge(name == "$meta" ? ["textScore"] : operands, unknown: { $0.code == .invalidPipelineOperator }) {
            (operand) throws(QueryError) in
            _ = try Expression(parsing: .document(Document([(name, operand)])))
        }
    }

    private static func accumulator(_ name: String) -> Support {
        judge(unknown: { $0.code == ErrorCode(15952) }) { (operand) throws(QueryError) in
            _ = try Pipeline(parsing: [["$group": ["_id": .null, "a": .document(Document([(name, operand)]))]]])
        }
    }

    private static func windowFunction(_ name: String) -> Support {
        judge(unknown: { $0.message.contains("Unrecognized window function") }) {
            (operand) throws(QueryError) in
            _ = try Pipeline(parsing: [
                ["$setWindowFields": ["sortBy": ["t": 1], "output": ["a": .document(Document([(name, operand)]))]]]
            ])
        }
    }

    private static func filter(_ name: String) -> Support {
        let isTop = ["$and", "$or", "$nor", "$expr", "$jsonSchema", "$comment", "$sampleRate", "$text", "$where"]
            .contains(name)
        return judge(unknown: { $0.message.hasPrefix("unknown") && $0.message.contains("operator") }) {
            (operand) throws(QueryError) in
            let condition = Document([(name, operand)])
            _ = try Filter(query: isTop ? condition : ["f": .document(condition)], context: QueryContext())
        }
    }

    private static func update(_ name: String) -> Support {
        let operands = Self.operands.map { Value.document(["f": $0]) }
        return judge(operands, unknown: { $0.message.contains("Unknown modifier") }) { (operand) throws(QueryError) in
            _ = try Update(parsing: .document(Document([(name, operand)])))
        }
    }

    private static func projection(_ name: String) -> Support {
        if name == "$positional" {
            return judge([.int32(1)], unknown: { _ in false }) { (operand) throws(QueryError) in
                _ = try Projection(parsing: Document([("f.$", operand)]))
            }
        }
        return judge(unknown: { $0.code == .invalidPipelineOperator }) { (operand) throws(QueryError) in
            _ = try Projection(parsing: ["f": .document(Document([(name, operand)]))], allowsMetadata: true)
        }
    }
}
