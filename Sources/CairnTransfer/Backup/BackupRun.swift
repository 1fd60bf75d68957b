import CairnBSON
import CairnBase
import CairnProtocol

/// Makes one backup.
///
/// It starts from the segments of the newest manifest, finished or not, and brings each to its own version. A group
/// gives only what was written since a segment's version. So an incremental backup, one that goes on after an
/// interruption, and one that begins again at a newer version are the same thing.
package final class BackupRun {
    /// A segment with so many layers is read whole again, which bounds the cost of a restore.
    private static let layersMax = 8
    private static let uploadsAtOnce = 4
    private static let checkpointInterval = Duration.seconds(15)
    private static let attemptsMax = 5

    private let source: BackupSource
    private let repository: Repository
    private let observer: any TransferObserver
    /// Its segments are those that are at its version and stored.
    private var manifest: Manifest
    /// For each collection, the segments that are still of earlier versions.
    private var outdated: [ArraySlice<Segment>]
    private let uploads = TaskWindow<(collection: Int, segment: Segment)>(width: uploadsAtOnce)
    private let objectPrefix: String
    private var objectCount = 0
    private var doneBytes = 0
    private var savedAt = ContinuousClock.now

    /// - Parameter isFull: whether to use nothing of earlier backups.
    package static func create(
        of source: BackupSource, in repository: Repository, isFull: Bool = false, observer: any TransferObserver
    ) async throws -> Manifest {
        let unfinished = Manifests.unfinished(in: repository)
        var since = isFull ? nil : Int64.min
        for attempt in 1... {
            let snapshot = try await source.snapshot()
            let base = try await base(for: snapshot.name, since: since, in: repository, observer: observer)
            since = since ?? snapshot.name.milliseconds
            let run = BackupRun(snapshot, base: base, source, repository, observer)
            do { try await run.fill() } catch let error as QueryError where error.code == .snapshotTooOld {
                // A node that has restarted has forgotten its leases.
                guard attempt < attemptsMax else { throw error }
                observer.note("the cluster has not kept the backup's version; going on at a newer one")
                continue
            }
            // A prune may have met a backup that was slow, or a person the repository.
            let stored = Set(try await repository.store.list("data/", after: ""))
            guard run.manifest.objects.allSatisfy({ stored.contains($0.name) }) else {
                guard attempt < attemptsMax else { break }
                continue
            }
            try await Manifests.finished(in: repository).write(run.manifest)
            for name in try await unfinished.names() where name.lineage == source.lineage && name <= snapshot.name {
                try await unfinished.delete(name)
            }
            try await source.note([.backedUp: .int64(snapshot.version.bits), .backupFailure: .null])
            return run.manifest
        }
        throw TransferError("objects keep vanishing from \(repository) while the backup is made")
    }

    /// The segments of the newest manifest of the same lineage, by the numbers of their collections.
    ///
    /// - Parameter since: the time of the oldest manifest that may be used; nil for none.
    private static func base(
        for name: BackupName, since: Int64?, in repository: Repository, observer: any TransferObserver
    ) async throws -> [Int64: [Segment]] {
        guard let since else { return [:] }
        var candidates: [(name: BackupName, among: Manifests)] = []
        for manifests in [Manifests.unfinished(in: repository), .finished(in: repository)] {
            candidates += try await manifests.names()
                .filter { $0.lineage == name.lineage && $0.milliseconds >= since && $0 <= name }.map { ($0, manifests) }
        }
        for (name, manifests) in candidates.sorted(by: { $0.name < $1.name }).reversed() {
            do {
                guard let manifest = try await manifests.read(name) else { continue }
                let stored = Set(try await repository.store.list("data/", after: ""))
                let pairs = manifest.collections.map { collection in
                    let segments = collection.segments.map { segment in
                        segment.layers.allSatisfy { stored.contains($0.name) }
                            ? segment : Segment(group: segment.group, upper: segment.upper, version: 0)
                    }
                    return (collection.definition.id, segments)
                }
                return Dictionary(pairs) { first, _ in first }
            } catch let damage as DamagedObject { observer.note("\(damage); nothing of that backup is used") }
        }
        return [:]
    }

    private init(
        _ snapshot: Manifest, base: [Int64: [Segment]], _ source: BackupSource, _ repository: Repository,
        _ observer: any TransferObserver
    ) {
        (manifest, self.source, self.repository, self.observer) = (snapshot, source, repository, observer)
        outdated = snapshot.collections.map { collection in
            (base[collection.definition.id] ?? []).filter { collection.definition.groups.contains($0.group) }[...]
        }
        objectPrefix = "\(Manifest.objectPrefix(of: snapshot.name))\(String(UInt32.random(in: 0 ... .max), radix: 16))-"
    }

    private func fill() async throws {
        observer.begin(total: await source.documentBytes(), done: 0)
        try await save()
        for index in manifest.collections.indices {
            for group in manifest.collections[index].definition.groups { try await walk(index, in: group) }
        }
        try await finishUploads()
        for group in source.groups { try await copySessions(of: group) }
    }

    /// As they are after the documents were read: a group notes a commit only when it finishes the transaction, which
    /// is later than the version of its writes.
    private func copySessions(of group: Int64) async throws {
        var lower: Binary?
        repeat {
            let page = try await source.sessions(in: group, from: lower)
            lower = page.resume
            guard page.count > 0, let entries = page.entries else { continue }
            manifest.sessions.append(try await repository.write(nextObjectName()) { Array(entries) })
        } while lower != nil
    }

    private func nextObjectName() -> String {
        objectCount += 1
        return "\(objectPrefix)\(objectCount)"
    }

    /// Brings what one group has of a collection to the backup's version, a range at a time.
    private func walk(_ index: Int, in group: Int64) async throws {
        let definition = manifest.collections[index].definition
        var lower: Binary?
        repeat {
            let former = outdated[index].first.flatMap { $0.group == group ? $0 : nil }
            let page: BackupPage
            do { page = try await read(definition, in: group, from: lower, over: former) } catch {
                if !Task.isCancelled { try await save() }
                throw error
            }
            // A copy: the segment keeps its key, and a slice would keep the whole page with it.
            lower = page.resume.map { Binary(Array($0.data)) } ?? former?.upper
            if former != nil, page.resume == nil { outdated[index].removeFirst() }
            doneBytes += page.documentBytes
            observer.advance(to: UInt64(doneBytes), about: definition.fullName)
            // An empty range becomes a part of the next. Whatever comes into it is newer than that one's version.
            guard page.count > 0 else { continue }
            let segment = Segment(
                group: group, upper: lower, version: manifest.version.bits, count: page.count,
                bytes: page.documentBytes, layers: page.changedCount < page.count ? former?.layers ?? [] : [])
            let (name, repository) = (nextObjectName(), repository)
            take(
                try await uploads.add {
                    var segment = segment
                    if let entries = page.entries {
                        segment.layers.append(try await repository.write(name) { Array(entries) })
                    }
                    return (index, segment)
                })
            if ContinuousClock.now - savedAt > Self.checkpointInterval { try await save() }
        } while lower != nil
    }

    /// The next page: as a layer over a former segment where that pays, and otherwise whole.
    private func read(_ collection: CollectionDefinition, in group: Int64, from lower: Binary?, over former: Segment?)
        async throws -> BackupPage
    {
        func page(known: (Version, Int)?) async throws -> BackupPage {
            let range = BackupBody(from: lower, to: former?.upper, isCapped: collection.isCapped, known: known)
            return try await source.page(range, of: collection, in: group, at: manifest.version)
        }
        guard let former, !former.layers.isEmpty, former.version <= manifest.version.bits else {
            return try await page(known: nil)
        }
        let layer = try await page(known: (Version(bits: former.version), former.count))
        let pays = former.layers.count < Self.layersMax && 2 * layer.changedCount <= layer.count
        return layer.entries == nil || layer.changedCount == layer.count || pays ? layer : try await page(known: nil)
    }

    private func take(_ upload: (collection: Int, segment: Segment)?) {
        if let upload { manifest.collections[upload.collection].segments.append(upload.segment) }
    }

    private func finishUploads() async throws { while let upload = try await uploads.next() { take(upload) } }

    /// Writes the unfinished manifest: what is done, and behind it what is still as it was.
    private func save() async throws {
        try await finishUploads()
        var partial = manifest
        for index in outdated.indices { partial.collections[index].segments += outdated[index] }
        try await Manifests.unfinished(in: repository).write(partial)
        savedAt = .now
    }
}
