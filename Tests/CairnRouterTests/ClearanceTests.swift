import CairnBSON
import CairnSecurity
import Testing

@testable import CairnRouter

/// As if the door had read another command than the router: the user may do anything, and was checked for `a` alone.
@MainActor @Suite struct ClearanceTests {
    private func root() throws -> Account {
        var directory = Directory()
        let user: Document = ["createUser": "CN=ada", "roles": [["role": "root", "db": "admin"]]]
        let change = try DirectoryCommand(.createUser, user, in: "$external")
            .change(of: directory) { Array(repeating: 1, count: $0) }
        directory.apply(change, numbered: 1)
        return try #require(Account(Name("CN=ada", in: "$external"), in: directory))
    }

    @Test func E08_theRouterReachesOnlyWhatWasChecked() async throws {
        let cluster = try TestCluster(groups: 1)
        for name in ["a", "hidden"] { _ = try await cluster.insert(name, [["_id": 1]]) }
        _ = try await cluster.ok(["create": "view", "viewOn": "hidden", "pipeline": []])
        let account = try root()
        func code(_ body: Document, in database: String = "test", checked: Value = "a") async throws -> Value? {
            let demand = Demand(by: account, database: "test", body: ["find": checked])
            var command = ClientCommand(name: try #require(body.first).name.string, database: database, body: body)
            command.attribute(to: account, within: Access.collection([.find]).clearance(for: demand))
            return try await cluster.runTogether([command])[0]["code"]
        }
        func pipeline(_ stage: Value, on name: Value = "a") -> Document {
            ["aggregate": name, "pipeline": [stage], "cursor": [:]]
        }
        let join: Value = ["$lookup": ["from": "hidden", "localField": "_id", "foreignField": "_id", "as": "x"]]
        let refused: [Document] = [
            ["find": "hidden"], ["find": "hidden", "filter": ["_id": 1]], ["count": "hidden"], ["drop": "hidden"],
            ["insert": "hidden", "documents": [["_id": 2]]], ["dataSize": "test.hidden"],
            ["cloneCollectionAsCapped": "a", "toCollection": "copy", "size": 4_096], ["explain": ["find": "hidden"]],
            pipeline(["$limit": 1], on: "hidden"), pipeline(["$changeStream": [:]], on: "hidden"), pipeline(join),
            pipeline(["$facet": ["f": [join]]]), pipeline(["$unionWith": "hidden"]), pipeline(["$out": "hidden"]),
            pipeline(["$merge": "hidden"]), pipeline(join).appending("explain", true),
        ]
        for body in refused { #expect(try await code(body) == 13, "\(body)") }
        let ofAdmin: [Document] = [
            ["renameCollection": "test.a", "to": "test.b"], ["shardCollection": "test.hidden", "key": ["_id": 1]],
            ["bulkWrite": 1, "ops": [["delete": 0, "filter": [:]]], "nsInfo": [["ns": "test.hidden"]]],
        ]
        for body in ofAdmin { #expect(try await code(body, in: "admin") == 13, "\(body)") }
        #expect(try await code(["explain": .document(pipeline(join, on: "view"))], checked: "view") == 13)
        #expect(try await code(["find": "a"]) == nil)
        #expect(try await code(["find": "view"], checked: "view") == nil)
    }
}
