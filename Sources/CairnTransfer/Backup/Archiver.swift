import CairnBSON
import CairnBase
import CairnRouter

/// A cluster's changes in whole versions; see `ArchiveFeed`.
package protocol ChangeSource: Sendable {
    /// Begins after `version` if all since was recorded, and otherwise at the present.
    ///
    /// - Returns: the version after which it begins.
    func open(after version: Version?) async throws -> Version
    /// The next changes, the version up to which they are all, and whether that is the present.
    func next() async throws -> (
        changes: [(version: Version, change: ArchiveFeed.Change)], upTo: Version, isCurrent: Bool
    )
}

/// Writes a cluster's changes into the archive as they come.
struct Archiver {
    /// How often a span is written. With an election and the upload, this is what the loss of a cluster costs.
    private static let interval = Duration.seconds(3)
    /// How often the feed is read, which is how exactly changes of users are dated.
    private static let poll = Duration.milliseconds(500)
    private static let spanBytesMax = 8 << 20

    private let source: BackupSource
    private let repository: Repository
    private let feed: any ChangeSource
    /// The archive has every change since this version.
    let since: Version
    /// Where the next span begins.
    private var from: Version
    /// The span without changes that the next one replaces.
    private var idle: ArchiveSpan?

    /// Goes on where the archive ends. Where the cluster has not kept the changes since, it begins anew.
    init(_ source: BackupSource, _ repository: Repository, _ feed: any ChangeSource) async throws {
        (self.source, self.repository, self.feed) = (source, repository, feed)
        let (noted, since) = (source.state.version(.archivedUpTo), source.state.version(.archivedSince))
        var last: ArchiveSpan?
        if let noted { last = try await ArchiveSpan.all(of: source.lineage, since: noted, in: repository).last }
        from = try await feed.open(after: last?.to)
        if let last, let since, from == last.to {
            self.since = since
            if last.content == .nothing { (from, idle) = (last.from, last) }
        } else {
            self.since = from
            try await source.note([.archivedSince: .int64(from.bits)])
        }
    }

    /// Ends only with an error.
    mutating func run() async throws {
        // The feed is read during an upload, since it dates the versions that run ahead of the clock.
        let uploads = TaskWindow<Void>(width: 1)
        var changes: [(version: Version, change: ArchiveFeed.Change)] = []
        var (bytes, content, writtenAt) = (0, ArchiveSpan.Content.nothing, ContinuousClock.now - Self.interval)
        while true {
            let batch = try await feed.next()
            changes += batch.changes
            for (_, change) in batch.changes {
                guard case .document(let record) = change else {
                    content = .catalog
                    continue
                }
                bytes += record.document.byteCount
                if content == .nothing { content = .documents }
            }
            if bytes >= Self.spanBytesMax || .now - writtenAt >= Self.interval, batch.upTo > idle?.to ?? from {
                let span = ArchiveSpan(lineage: source.lineage, from: from, to: batch.upTo, content: content)
                _ = try await uploads.add { [self, changes] in try await write(changes, as: span) }
                (from, idle) = content == .nothing ? (from, span) : (span.to, nil)
                (changes, bytes, content, writtenAt) = ([], 0, .nothing, .now)
            }
            if batch.isCurrent { try await Task.sleep(for: Self.poll) }
        }
    }

    private func write(_ changes: [(version: Version, change: ArchiveFeed.Change)], as span: ArchiveSpan) async throws {
        try await repository.write(span.name) {
            changes.reduce(into: []) { $0 += ArchiveEvent.document(of: $1.change, at: $1.version).bytes }
        }
        try await source.note([.archivedUpTo: .int64(span.to.bits), .archiveFailure: .null])
        if let idle { try await repository.store.delete(idle.name) }
    }
}
