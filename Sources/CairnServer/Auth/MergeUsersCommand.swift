import CairnQuery
import CairnBSON
import CairnRouter
import CairnSecurity

/// `_mergeAuthzCollections`. mongorestore writes a dump's users and roles into two collections, and then gives this.
enum MergeUsersCommand {
    private static let sources = (users: "tempUsersCollection", roles: "tempRolesCollection")

    static var all: [Command] {
        let access = Access.rule { demand in
            DirectoryMerge.isGranted(replacing: demand.body["drop"]?.isTruthy == true, by: demand.rights)
                && [sources.users, sources.roles].allSatisfy { field in
                    demand.body[field].map { $0 == "" || demand.isAllowed([.find], onFullName: $0) } ?? true
                }
        }
        let fields = [
            DeclaredField("_mergeAuthzCollections"), DeclaredField(sources.users, .string),
            DeclaredField(sources.roles, .string), DeclaredField("db", .string), DeclaredField("drop", .flag),
        ]
        let help = "takes in the users and roles of a dump, for mongorestore"
        return [
            .local(
                CommandSpecification(fields, help: help, effect: .administers, access: access, traits: [.adminOnly]),
                run)
        ]
    }

    private static func run(_ invocation: Invocation, _ node: isolated NodeLoop) async throws -> Document {
        let body = invocation.body
        guard let database = body["db"]?.asString else {
            throw QueryError(
                .missingRequiredField, "BSON field '_mergeAuthzCollections.db' is missing but a required field")
        }
        let users = try await documents(of: body[sources.users], atMost: Directory.usersMax, node)
        let roles = try await documents(of: body[sources.roles], atMost: Directory.rolesMax, node)
        guard users != nil || roles != nil else {
            throw QueryError(.badValue, "Must provide at least one of \"\(sources.users)\" and \"\(sources.roles)\"")
        }
        if let failure = await node.dispatcher.users.refresh(isUrgent: false) { throw failure }
        let (directory, keepsAdministrator) = (node.shared.users.directory, node.shared.users.mode != .off)
        let merge = try await node.router.offload { () throws(QueryError) in
            try DirectoryMerge(
                users: users, roles: roles, of: database.isEmpty ? nil : database, into: directory,
                replaces: body["drop"]?.isTruthy == true, keepsAdministrator: keepsAdministrator, random: randomBytes)
        }
        // The caller's rights are not asked again: a step may replace or drop the caller, and the others must follow.
        for step in merge.steps {
            _ = try await node.dispatcher.users.change { directory throws(QueryError) in
                try step.change(of: directory, random: randomBytes)
            }
        }
        return ["ok": 1.0]
    }

    /// All documents of a collection; nil where the command names none.
    private static func documents(of fullName: Value?, atMost countMax: Int, _ node: isolated NodeLoop) async throws
        -> [Document]?
    {
        guard let text = fullName?.stringValue, !text.isEmpty else { return nil }
        let name = try Namespace(parsing: text)
        var command: Document = ["find": Value(name.collection), "limit": Value(countMax + 1), "batchSize": 1_000]
        var documents: [Document] = []
        while let verb = command.first?.name.string {
            let reply = await node.router.run(ClientCommand(name: verb, database: name.database, body: command))
            guard let cursor = reply["cursor"]?.asDocument else {
                let code = ErrorCode(Int32(truncatingIfNeeded: reply["code"]?.intExactly ?? 1))
                throw QueryError(code, reply["errmsg"]?.stringValue ?? "\(name) cannot be read")
            }
            documents += (cursor["firstBatch"] ?? cursor["nextBatch"])?.asArray?.compactMap(\.asDocument) ?? []
            guard let id = cursor["id"], id.isTruthy else { break }
            command = ["getMore": id, "collection": Value(name.collection), "batchSize": 1_000]
        }
        guard documents.count <= countMax else {
            throw QueryError(.overflow, "\(name) has more than \(countMax) documents")
        }
        return documents
    }
}
