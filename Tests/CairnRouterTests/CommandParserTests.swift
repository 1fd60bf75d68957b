import CairnBSON
import Testing

@testable import CairnRouter

@Suite("The parsers that the fast path and the general path share")
struct CommandParserTests {
    private func command(_ body: Document, _ sequences: [(name: String, documents: [Document])] = []) -> ClientCommand {
        ClientCommand(name: body.first!.name.string, database: "test", body: body, sequences: sequences)
    }

    /// Rights are checked on the first.
    @Test func ofTwoFieldsWithOneNameTheFirstCounts() throws {
        let aggregate: Document = ["aggregate": "c", "pipeline": [["$limit": 1]], "cursor": [:]]
        let arguments = try AggregateArguments(command(aggregate.appending("pipeline", [["$out": "d"]])))
        #expect(arguments.stages == [["$limit": 1]])
        let find: Document = ["find": "c", "filter": ["a": 1]]
        #expect(try FindCommand(command(find.appending("filter", ["a": 2]))).query.filter == ["a": 1])
        let insert: Document = ["insert": "c", "documents": [["_id": 1]]]
        let write = WriteCommand(command(insert.appending("documents", [["_id": 2]])), statementsIn: "documents")
        #expect(write.onlyStatement == ["_id": 1])
    }

    @Test func aFieldThatTheFastPathDoesNotObeyKeepsACommandOffIt() throws {
        #expect(try FindCommand(command(["find": "c", "limit": 1, "$db": "test"])).isPlain)
        let collated = try FindCommand(command(["find": "c", "collation": ["locale": "en"]]))
        #expect(!collated.isPlain && collated.query.collation == ["locale": "en"])
        #expect(try !FindCommand(command(["find": "c", "readConcern": ["level": "snapshot"]])).isPlain)
        let one = [(name: "documents", documents: [["_id": 1] as Document])]
        #expect(WriteCommand(command(["insert": "c"], one), statementsIn: "documents").onlyStatement == ["_id": 1])
        let bypassing = WriteCommand(
            command(["insert": "c", "bypassDocumentValidation": true], one), statementsIn: "documents")
        #expect(bypassing.onlyStatement == nil && bypassing.bypassesValidation)
        let update: Document = ["q": ["_id": 1], "u": ["a": 1]]
        #expect(try WriteStatement(.update, update, index: 0, id: 0).isPlain)
        #expect(try !WriteStatement(.update, update.appending("upsert", true), index: 0, id: 0).isPlain)
    }

    @Test func aRequestTakesWhatFitsAndNeverNothing() {
        var sizes: ArraySlice = [9, 2, 2, 2, 0, 1, 1, 1]
        var requests: [[Int]] = []
        while !sizes.isEmpty {
            requests.append(Array(sizes.takeRequest(countMax: 2, bytesMax: 5) { $0 == 0 ? nil : $0 }))
        }
        #expect(requests == [[9], [2, 2], [2], [0], [1, 1], [1]])
    }
}
