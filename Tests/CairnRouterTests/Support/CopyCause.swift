import CairnBSON
import CairnBase
import CairnDatabase
import CairnRouter
import Testing

/// What has a copy take a collection's place.
enum CopyCause: CaseIterable {
    /// In one group.
    case uniqueIndex, capped
    /// Over all groups, from one.
    case sharded, outgrown

    var isSpread: Bool { self == .sharded || self == .outgrown }

    /// Nil where no client asks for it.
    var command: ClientCommand? {
        let body: Document
        switch self {
        case .uniqueIndex:
            body = ["createIndexes": "users", "indexes": [["key": ["mail": 1], "name": "mail_1", "unique": true]]]
        case .capped: body = ["convertToCapped": "users", "size": 1_000_000]
        case .sharded: body = ["shardCollection": "test.users", "key": ["_id": "hashed"]]
        case .outgrown: return nil
        }
        return ClientCommand(
            name: body.first!.name.string, database: self == .sharded ? "admin" : "test", body: body)
    }
}

extension TestCluster {
    /// A cluster with that many documents, in as many groups as the cause finds them.
    static func withUsers(
        _ count: Int32, for cause: CopyCause = .uniqueIndex, seed: UInt64 = 1, options: RouterOptions = RouterOptions()
    ) async throws -> TestCluster {
        var options = options
        if cause.isSpread { options.shardAtBytes = .max }
        let cluster = try TestCluster(groups: 6, routers: 2, seed: seed, options: options)
        for start in stride(from: 0, to: count, by: 1_000) {
            let ids = start..<min(start + 1_000, count)
            _ = try await cluster.insert("users", ids.map { ["_id": .int32($0), "mail": .int32($0), "n": 0] })
        }
        return cluster
    }

    /// Has a copy take the collection's place while the commands run.
    ///
    /// - Returns: what came of it, and the commands' replies.
    func replace(
        _ cause: CopyCause, while commands: [ClientCommand] = []
    ) async throws -> (Document, [Document]) {
        if let command = cause.command {
            let replies = try await runTogether([command] + commands, routers: [0, 1])
            return (replies[0], Array(replies.dropFirst()))
        }
        var outcome = Document()
        let replies = try await runTogether(commands, routers: [1, 0]) { outcome = await self.spread(cause) }
        return (outcome, replies)
    }

    /// To be called while the cluster's loops turn.
    func spread(_ cause: CopyCause) async -> Document {
        if let command = cause.command { return await routers[0].run(command) }
        let descriptors = (1...6).flatMap { group($0).replica.database.descriptors }
        do throws(QueryError) {
            return ["ok": .double(try await routers[0].copier.shard(descriptors.first { $0.name == "users" }!) ? 1 : 0)]
        } catch {
            return Router.errorReply(error)
        }
    }

    /// How many groups have the collection, and whether a copy is left anywhere.
    func placement(_ name: String = "users") -> (groups: Int, hasCopy: Bool) {
        var groups = 0
        var hasCopy = false
        for number in 1...6 {
            for descriptor in group(number).replica.database.descriptors {
                if descriptor.name == name, descriptor.groups.contains(GroupID(UInt32(number))) { groups += 1 }
                if descriptor.name.hasPrefix("tmp.") { hasCopy = true }
            }
        }
        return (groups, hasCopy)
    }

    func listed() async throws -> [Document] {
        let reply = try await ok(["listCollections": 1])
        return reply["cursor"]?.asDocument?["firstBatch"]?.asArray?.compactMap(\.asDocument) ?? []
    }
}

extension ClientCommand {
    /// A command to the database `test`.
    init(test body: Document) { self.init(name: body.first!.name.string, database: "test", body: body) }
}
