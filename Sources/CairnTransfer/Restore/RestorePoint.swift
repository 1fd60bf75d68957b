import CairnBSON
import CairnBase
import CairnProtocol

/// A moment that a repository can bring back: a backup, and the archived changes from there to the moment.
package struct RestorePoint: Sendable {
    package enum Wish: Sendable {
        /// The newest backup, and all changes that are archived behind it.
        case latest
        case backup(BackupName)
        /// All that was committed up to this millisecond since 1970.
        case moment(Int64)
    }

    /// The moments of a backup's own version and of the archive behind it.
    package struct Reach: Sendable {
        package let manifest: Manifest
        package let end: Version
    }

    let repository: Repository
    package let manifest: Manifest
    package let version: Version
    /// The moment as the wall clock had it, since 1970.
    private(set) var milliseconds: Int64
    let spans: [(span: ArchiveSpan, after: Version)]

    package init(_ wish: Wish, in repository: Repository) async throws {
        let finished = Manifests.finished(in: repository)
        let names = try await finished.names()
        let name: BackupName? =
            switch wish {
            case .latest: names.last
            case .backup(let name): name
            case .moment(let time): names.last { $0.milliseconds <= time }
            }
        guard let name, let manifest = try await finished.read(name) else {
            let oldest = names.first.map { "the oldest is of \(timeText($0.milliseconds))" } ?? "none is finished"
            throw TransferError("\(repository) has no such backup: \(oldest); 'cairn backup list' shows all")
        }
        switch wish {
        case .latest: try await self.init(manifest, upTo: nil, in: repository)
        case .backup: try await self.init(manifest, upTo: manifest.version, in: repository)
        case .moment(let time):
            try await self.init(
                manifest, upTo: Self.version(at: time, behind: manifest, in: repository), in: repository)
            milliseconds = time
        }
    }

    /// The version that the cluster had reached at a time of the wall clock.
    private static func version(at time: Int64, behind manifest: Manifest, in repository: Repository) async throws
        -> Version
    {
        var version = Version(endOf: time)
        let latest = Version(endOf: time + Int64(VersionClock().driftMillisecondsMax))
        let later = try await ArchiveSpan.all(of: manifest.name.lineage, since: version, in: repository)
        for (span, _) in ArchiveSpan.chain(later, after: version) where span.content == .catalog && span.from < latest {
            for event in try await span.events(in: repository) {
                if case .clock(let reached) = event.change, reached <= time { version = max(version, event.version) }
            }
        }
        return version
    }

    /// - Parameter wanted: nil for as far as the archive goes.
    init(_ manifest: Manifest, upTo wanted: Version?, in repository: Repository) async throws {
        let archived = try await ArchiveSpan.all(of: manifest.name.lineage, since: manifest.version, in: repository)
        let chain = ArchiveSpan.chain(archived, after: manifest.version)
        let end = chain.last?.span.to ?? manifest.version
        if let wanted, wanted.milliseconds > end.milliseconds {
            throw TransferError(
                "\(repository) cannot bring back \(timeText(wanted.milliseconds)): the last moment before "
                    + "that is \(timeText(end.milliseconds)); 'cairn backup list' shows all")
        }
        if wanted == nil, let beyond = archived.last, beyond.to > end, beyond.from > end {
            throw TransferError(
                "the archive at \(repository) has a gap from \(timeText(end.milliseconds)) on, and changes behind it; "
                    + "--at \(timeText(end.milliseconds)) brings back the moment before the gap")
        }
        let version = min(max(wanted ?? end, manifest.version), end)
        (self.repository, self.manifest, self.version) = (repository, manifest, version)
        milliseconds = version.milliseconds
        spans = chain.filter { $0.after < version }
    }

    /// For each backup, oldest first, how far the archive leads on from it.
    package static func reaches(in repository: Repository, _ body: (Reach) -> Void) async throws {
        let finished = Manifests.finished(in: repository)
        var archives: [Lineage: [ArchiveSpan]] = [:]
        for name in try await finished.names() {
            guard let manifest = try await finished.read(name) else { continue }
            if archives[name.lineage] == nil {
                archives[name.lineage] = try await ArchiveSpan.all(
                    of: name.lineage, since: manifest.version, in: repository)
            }
            let chain = ArchiveSpan.chain(archives[name.lineage] ?? [], after: manifest.version)
            body(Reach(manifest: manifest, end: chain.last?.span.to ?? manifest.version))
        }
    }

    /// The changes of one of ``spans`` that lead to this moment.
    func events(of link: (span: ArchiveSpan, after: Version)) async throws -> [ArchiveEvent] {
        try await link.span.events(in: repository).filter { $0.version > link.after && $0.version <= version }
    }

    /// The collections and users of this moment.
    func catalog() async throws -> CatalogHistory {
        var history = CatalogHistory(manifest.collections.map(\.definition), manifest.users)
        for link in spans where link.span.content == .catalog {
            for event in try await events(of: link) { history.apply(event.change) }
        }
        return history
    }
}

/// Folds archived changes into the catalog that they lead to. So a restore repeats no rename, drop or index build.
struct CatalogHistory {
    private(set) var users: UserSet
    /// By their UUIDs, the dropped ones too: a copy that takes a collection's place comes after that one's drop.
    private var definitions: [Binary: CollectionDefinition] = [:]
    private var liveIDs: Set<Int64> = []

    init(_ collections: [CollectionDefinition], _ users: UserSet) {
        self.users = users
        for collection in collections { apply(.collection(collection, isWhole: true)) }
    }

    /// Those that clients see, by their names.
    var collections: [CollectionDefinition] {
        definitions.values.filter { $0.isVisible && liveIDs.contains($0.id) }.sorted { $0.fullName < $1.fullName }
    }

    mutating func apply(_ change: ArchiveEvent.Change) {
        switch change {
        case .collection(var definition, let isWhole):
            if !isWhole, let former = definitions[definition.uuid] {
                for field in former.options.keeping(ChangeRecord.longOptions) {
                    definition.options.set(field.name.string, field.value)
                }
            }
            definitions[definition.uuid] = definition
            liveIDs.insert(definition.id)
        case .dropped(let id): liveIDs.remove(id)
        case .users(let all): users = all
        case .insert, .replace, .update, .delete, .clock: break
        }
    }
}
