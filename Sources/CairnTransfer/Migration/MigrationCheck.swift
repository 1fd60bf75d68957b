import CairnBSON
import CairnRouter
import CairnSecurity

/// Something of the source that cannot come along.
package struct Obstacle: Sendable {
    /// What `--skip` takes for it.
    package let name: String
    package let reason: String
}

/// All that keeps a migration from going on.
package struct Obstacles: Error {
    package let all: [Obstacle]
}

/// What the operator leaves behind: `DATABASE`, `DATABASE.COLLECTION`, `DATABASE.COLLECTION/INDEX`,
/// `DATABASE.COLLECTION/$validator`, `user:DATABASE.NAME`, `role:DATABASE.NAME`, or `$users` for all users and roles.
struct Skips {
    static let allUsers = "$users"

    let names: Set<String>

    func keeps(_ database: String, _ collection: String?) -> Bool {
        !names.contains(collection.map { "\(database).\($0)" } ?? database)
    }

    static func name(of index: Document, in collection: CollectionDefinition) -> String {
        "\(collection.fullName)/\(index["name"]?.stringValue ?? "")"
    }

    static func name(ofValidatorIn collection: CollectionDefinition) -> String { "\(collection.fullName)/$validator" }

    static func name(ofKey key: String) -> String { key.replacing(" ", with: ":", maxReplacements: 1) }

    func reduced(_ collection: CollectionDefinition) -> CollectionDefinition {
        var reduced = collection
        reduced.indexes.removeAll { names.contains(Self.name(of: $0, in: collection)) }
        if names.contains(Self.name(ofValidatorIn: collection)) { reduced.options.remove("validator") }
        return reduced
    }

    /// Without the users and roles that are skipped, and without their grants.
    func reduced(_ users: UserSet) -> UserSet {
        func withoutSkippedRoles(_ entry: Document) -> Document {
            let roles = (entry["roles"]?.asArray ?? []).filter { role in
                let (name, database) = (role.asDocument?["role"]?.stringValue, role.asDocument?["db"]?.stringValue)
                return !names.contains("role:\(database ?? "").\(name ?? "")")
            }
            return entry.replacing("roles", with: .array(BSONArray(roles)))
        }
        let kept = users.filter { !names.contains(Self.name(ofKey: $0)) }
        return UserSet(users: kept.users.map(withoutSkippedRoles), roles: kept.roles.map(withoutSkippedRoles))
    }
}

/// Finds out what the cluster would refuse by trying it, on empty collections in a database of its own. So it knows
/// whatever that release of Cairn can do.
struct MigrationCheck {
    private static let database = "cairn-migrate-check"

    let cluster: any CommandRunner

    func obstacles(among collections: [CollectionDefinition]) async throws -> [Obstacle] {
        var found: [Obstacle] = []
        // Collections are often alike, one for each tenant or day.
        var passed: Set<[ArraySlice<UInt8>]> = []
        for collection in collections {
            let shape = [collection.options.bytes] + collection.indexes.map(\.bytes)
            if collection.database == "admin" {
                let reason = "MongoDB has no change stream of the database admin; move it, or copy it with cairn import"
                found.append(Obstacle(name: collection.fullName, reason: reason))
            } else if let reason = try await refusal({ _ = try collection.namespace() }) {
                found.append(Obstacle(name: collection.fullName, reason: reason))
            } else if !passed.contains(shape) {
                let own = try await trial(of: collection)
                if own.isEmpty { passed.insert(shape) }
                found += own
            }
        }
        if !collections.isEmpty { try await cluster.run(["dropDatabase": 1], in: Self.database) }
        return found
    }

    private func trial(of collection: CollectionDefinition) async throws -> [Obstacle] {
        let scratch = TargetCollection(
            cluster: cluster, name: try Namespace(database: Self.database, collection: "trial"))
        try await scratch.drop()
        if let reason = try await refusal({ try await scratch.create(collection.options.removing("validator")) }) {
            return [Obstacle(name: collection.fullName, reason: reason)]
        }
        var found: [Obstacle] = []
        if let validator = collection.options["validator"],
            let reason = try await refusal({ try await scratch.modify(["validator": validator]) })
        {
            found.append(Obstacle(name: Skips.name(ofValidatorIn: collection), reason: reason))
        }
        for index in collection.indexes {
            guard let reason = try await refusal({ try await scratch.createIndexes([index]) }) else { continue }
            found.append(Obstacle(name: Skips.name(of: index, in: collection), reason: reason))
        }
        return found
    }

    private func refusal(_ attempt: () async throws -> Void) async throws -> String? {
        do { try await attempt() } catch let error as QueryError where !error.isPassing && error.code != .unauthorized {
            return error.message
        }
        return nil
    }

    /// Each user and role is tried by itself, without the custom roles that it has.
    static func obstacles(among users: UserSet) -> [Obstacle] {
        let custom = Set(users.roles.map { [$0["db"], $0["role"]] })
        return (users.roles + users.users).compactMap { entry in
            let roles = (entry["roles"]?.asArray ?? []).filter {
                !custom.contains([$0.asDocument?["db"], $0.asDocument?["role"]])
            }
            let (alone, isUser) = ([entry.replacing("roles", with: .array(BSONArray(roles)))], entry.contains("user"))
            do throws(QueryError) {
                _ = try DirectoryMerge(
                    users: isUser ? alone : nil, roles: isUser ? nil : alone, of: nil, into: Directory(),
                    replaces: false,
                    keepsAdministrator: false, random: { [UInt8](repeating: 0, count: $0) })
                return nil
            } catch {
                let reason = error.message.split(separator: ": ", maxSplits: 1).last.map(String.init)
                return Obstacle(name: Skips.name(ofKey: UserSet.key(of: entry)), reason: reason ?? error.message)
            }
        }
    }
}
