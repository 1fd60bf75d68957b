import CairnBSON
import CairnRouter

/// How far a migration is. Each step is noted after it is done, and may be done again.
final class MigrationState {
    /// One collection or view of the source in the cluster.
    final class Copy: Codable {
        /// As the cluster has it so far.
        var definition: CollectionDefinition
        var isCreated = false
        var isCopied = false
        /// `{_id}` of the last document that was copied.
        var last: Document?
        var copiedBytes = 0
        /// `{_id}` of the documents that wait because another still has one of their unique values. That one is
        /// outdated, and its change is yet to come.
        var deferred: [Document] = []

        init(_ definition: CollectionDefinition) {
            self.definition = definition
            self.definition.indexes = []
        }

        /// Before its first page is read, changes need not be followed.
        var isBegun: Bool { isCopied || last != nil }

        func target(in cluster: any CommandRunner) throws -> TargetCollection {
            TargetCollection(cluster: cluster, name: try definition.namespace())
        }
    }

    private struct Stored: Codable {
        var token: Document?
        var copies: [Copy] = []
        var userKeys: [String] = []
    }

    /// Of the source's change stream: all before it is applied.
    var token: Document?
    /// By the UUIDs that the source has given them.
    var copies: [Binary: Copy]
    /// The users and roles of the cluster that have come from the source.
    var userKeys: Set<String>
    private let checkpoint: any CheckpointStore

    init(_ checkpoint: any CheckpointStore) throws {
        let stored = try checkpoint.read().map { try BSONDecoder().decode(Stored.self, from: $0) } ?? Stored()
        (self.checkpoint, token, userKeys) = (checkpoint, stored.token, Set(stored.userKeys))
        copies = Dictionary(stored.copies.map { ($0.definition.uuid, $0) }) { first, _ in first }
    }

    var inOrder: [Copy] { copies.values.sorted { $0.definition.fullName < $1.definition.fullName } }

    func save() throws {
        checkpoint.write(
            try BSONEncoder().encode(Stored(token: token, copies: Array(copies.values), userKeys: Array(userKeys))))
    }
}
