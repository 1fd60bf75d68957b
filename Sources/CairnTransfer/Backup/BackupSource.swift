import CairnBSON
import CairnBase
import CairnProtocol

/// A running cluster as backups see it: its commands `cairnBackup`, `cairnBackupPage` and `cairnBackupState`.
package struct BackupSource: Sendable {
    let cluster: any CommandRunner
    let lineage: Lineage
    package let isEncrypted: Bool
    let groups: [Int64]
    /// As it was when this value was made.
    let state: BackupState

    package init(_ cluster: any CommandRunner) async throws {
        let reply = try await cluster.run(["cairnBackupState": [:]], in: "admin")
        self.cluster = cluster
        state = BackupState(reply["state"]?.asDocument ?? Document())
        lineage = Lineage(cluster: state.cluster, recoveries: reply["recoveries"]?.intExactly ?? 0)
        groups = reply["groups"]?.asArray?.compactMap(\.int64Exactly) ?? []
        isEncrypted = reply["encrypted"]?.isTruthy == true
    }

    func note(_ fields: [BackupState.Field: Value]) async throws {
        try await cluster.run(["cairnBackupState": .document(Document(fields.map { ($0.rawValue, $1) }))], in: "admin")
    }

    /// Opens the repository at `store` for this cluster's backups, or begins one.
    ///
    /// A cluster that is made anew after a loss has the old one's settings. Its empty backups must not become the
    /// newest, and in time the only ones. So it may not write there until it has been restored from there.
    package func repository(at store: any ObjectStore, keys: Repository.Keys) async throws -> Repository {
        guard !isEncrypted || keys.master != nil else {
            throw TransferError("the cluster's data is encrypted, so its backups are too: give --key-file")
        }
        let repository = try await Repository(store, keys: keys, creating: true)
        let names = try await Manifests.finished(in: repository).names()
        guard
            names.isEmpty || names.contains(where: { $0.lineage.cluster == lineage.cluster })
                || state.text(.restoredFrom) == repository.id
        else {
            throw TransferError("\(store) has the backups of another cluster: restore from it, or name another place")
        }
        return repository
    }

    /// The catalog and the users at a new version, which the cluster keeps while pages are asked for.
    func snapshot() async throws -> Manifest {
        try await cluster.retrying {
            let reply = try await cluster.run(["cairnBackup": 1], in: "admin")
            var listing: [Document] = []
            try await cluster.drain(cursorIn: reply) { listing += $0 }
            let version = Version(bits: reply["version"]?.int64Exactly ?? 0)
            let collections = try listing.compactMap { $0["collection"]?.asDocument }.map {
                Manifest.Collection(definition: try BSONDecoder().decode(CollectionDefinition.self, from: $0))
            }
            return Manifest(
                name: BackupName(version, lineage), version: version, collections: collections,
                users: UserSet(listing: listing))
        }
    }

    func page(_ range: BackupBody, of collection: CollectionDefinition, in group: Int64, at version: Version)
        async throws -> BackupPage
    {
        let command: Document = [
            "cairnBackupPage": .document(range.document), "collection": .int64(collection.id), "group": .int64(group),
            "version": .int64(version.bits),
        ]
        return BackupPage(try await cluster.run(command, in: "admin"))
    }

    /// A page of the `SessionMark`s that a group has now.
    func sessions(in group: Int64, from lower: Binary?) async throws -> BackupPage {
        let range = BackupBody(from: lower, to: nil, isCapped: false, known: nil)
        let command: Document = [
            "cairnBackupPage": .document(range.document), "collection": .int64(0), "group": .int64(group),
        ]
        return BackupPage(try await cluster.run(command, in: "admin"))
    }

    /// About the bytes of all documents; nil if the user may not ask.
    func documentBytes() async -> UInt64? {
        let reply = try? await cluster.runOnce(["listDatabases": 1], in: "admin")
        return reply?["totalSize"]?.numericDouble.map { UInt64(max($0, 0)) }
    }
}
