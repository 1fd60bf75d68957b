import CairnBase

/// Deletes the backups and archived changes that no moment since a given one needs.
package struct Retention {
    package struct Outcome {
        package var backups: [BackupName] = []
        package var objectCount = 0
    }

    /// The backups that are not needed. The newest one at or before the moment is, since the archive leads on from it.
    ///
    /// - Parameter names: oldest first.
    static func expired(among names: [BackupName], keepingSince milliseconds: Int64) -> [BackupName] {
        Array(names.prefix { $0.milliseconds <= milliseconds }.dropLast())
    }

    /// It may run beside a backup, and be interrupted: manifests go before the objects that they name.
    ///
    /// - Parameter deletes: false only says what would go.
    package static func prune(_ repository: Repository, keepingSince milliseconds: Int64, deletes: Bool = true)
        async throws -> Outcome
    {
        let (finished, unfinished) = (Manifests.finished(in: repository), Manifests.unfinished(in: repository))
        // In this order: a backup has an unfinished manifest before its first object, and until it has the other.
        let objects = try await repository.store.list("data/", after: "")
        let begun = try await unfinished.names()
        var needed: Set<String> = []
        var abandoned: [BackupName] = []
        let newest = try await finished.names().last
        for name in begun {
            if let newest, name < newest, name.milliseconds <= milliseconds {
                abandoned.append(name)
            } else {
                needed.formUnion(objects.filter { $0.hasPrefix(Manifest.objectPrefix(of: name)) })
                needed.formUnion(try await unfinished.read(name)?.objects.map(\.name) ?? [])
            }
        }
        let names = try await finished.names()
        let expired = expired(among: names, keepingSince: milliseconds)
        var oldest: Version?
        for name in names.dropFirst(expired.count) {
            guard let manifest = try await finished.read(name) else { continue }
            needed.formUnion(manifest.objects.map(\.name))
            oldest = oldest ?? manifest.version
        }
        let spans = try await repository.store.list("changes/", after: "").filter { name in
            // Also what an interrupted write has left in a folder.
            ArchiveSpan(String(name.prefix { $0 != "." })).map { $0.to <= oldest ?? .zero } ?? false
        }
        let garbage = objects.filter { !needed.contains($0) } + spans
        if deletes {
            for name in expired { try await finished.delete(name) }
            for name in abandoned { try await unfinished.delete(name) }
            let window = TaskWindow<Void>(width: 8)
            for name in garbage { _ = try await window.add { try await repository.store.delete(name) } }
            while try await window.next() != nil {}
        }
        return Outcome(backups: expired, objectCount: garbage.count)
    }
}
