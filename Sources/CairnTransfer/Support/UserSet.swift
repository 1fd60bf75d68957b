import CairnBSON
import CairnRouter

/// Users and roles, each as MongoDB stores it in the database `admin`, with the hashes of the passwords.
struct UserSet: Codable, Equatable, Sendable {
    var users: [Document] = []
    var roles: [Document] = []

    var isEmpty: Bool { users.isEmpty && roles.isEmpty }

    /// Each as `user DATABASE.NAME` or `role DATABASE.NAME`.
    var keys: Set<String> { Set(users.map(Self.key) + roles.map(Self.key)) }

    static func key(of entry: Document) -> String {
        "\(entry.contains("user") ? "user" : "role") \(entry["_id"]?.stringValue ?? "")"
    }

    init(users: [Document] = [], roles: [Document] = []) { (self.users, self.roles) = (users, roles) }

    /// - Parameter listing: `{user}` and `{role}`, among others.
    init(listing: [Document]) {
        self.init(
            users: listing.compactMap { $0["user"]?.asDocument }, roles: listing.compactMap { $0["role"]?.asDocument })
    }

    init(of server: any CommandRunner) async throws {
        self.init(
            users: try await server.documents(of: ["find": "system.users"], in: "admin"),
            roles: try await server.documents(of: ["find": "system.roles"], in: "admin"))
    }

    func filter(_ isKept: (_ key: String) -> Bool) -> UserSet {
        UserSet(users: users.filter { isKept(Self.key(of: $0)) }, roles: roles.filter { isKept(Self.key(of: $0)) })
    }

    /// Brings them into a cluster, whose other users and roles stay.
    ///
    /// - Parameter replaced: the keys of those of the cluster that give way: to their namesakes, or to nothing. The
    ///   user who is logged in never does.
    /// - Returns: the keys of those that were left out, because the cluster keeps its own.
    func merge(into cluster: any CommandRunner, replacing replaced: Set<String>) async throws -> Set<String> {
        guard !isEmpty || !replaced.isEmpty else { return [] }
        let status = try await cluster.run(["connectionStatus": 1], in: "admin")["authInfo"]?.asDocument
        let own = (status?["authenticatedUsers"]?.asArray ?? []).compactMap(\.asDocument).map {
            "user \($0["db"]?.stringValue ?? "").\($0["user"]?.stringValue ?? "")"
        }
        let present = try await UserSet(of: cluster)
        let kept = present.filter { !replaced.contains($0) || own.contains($0) }
        let keptKeys = kept.keys
        let added = filter { !keptKeys.contains($0) }
        // The command replaces either none or all, so in the second case it is given those that stay as well.
        let replaces = kept != present
        let merged = replaces ? UserSet(users: kept.users + added.users, roles: kept.roles + added.roles) : added
        try await merged.send(to: cluster, replacingAll: replaces)
        return keys.intersection(keptKeys)
    }

    private func send(to cluster: any CommandRunner, replacingAll: Bool) async throws {
        let staged = try [("tempusers", users), ("temproles", roles)].map { name, documents in
            (TargetCollection(cluster: cluster, name: try Namespace(database: "admin", collection: name)), documents)
        }
        var failure: (any Error)?
        do {
            for (collection, documents) in staged {
                try await collection.drop()
                try await collection.insert(documents)
            }
            let merge: Document = [
                "_mergeAuthzCollections": 1, "tempUsersCollection": "admin.tempusers",
                "tempRolesCollection": "admin.temproles", "db": "", "drop": .bool(replacingAll),
            ]
            try await cluster.run(merge, in: "admin")
        } catch { failure = error }
        // They have the hashes, so they go in any case.
        for (collection, _) in staged { try await collection.drop() }
        if let failure { throw failure }
    }
}
