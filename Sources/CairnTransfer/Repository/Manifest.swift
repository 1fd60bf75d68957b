import CairnBSON
import CairnBase
import CairnProtocol

/// A range of a collection's documents, in their natural order: one page of the backup that has read it last.
struct Segment: Codable, Sendable {
    /// Where the next backup goes on from it: the group that had it, and that group's first key behind it. A restore
    /// needs neither.
    var group: Int64
    var upper: Binary?
    /// The version at which it was as the layers have it.
    var version: Int64
    var count = 0
    /// Of its documents.
    var bytes = 0
    /// Oldest first. The last has an entry for each document: the document, or a reference to that of its `_id` in the
    /// newest layer that has one.
    var layers: [StoredObject] = []

    /// Reads the layers, and resolves the references.
    func documents(in repository: Repository) async throws -> (documents: [Document], births: [Birth]) {
        guard let newest = layers.last else { return ([], []) }
        var documents = try await repository.require(newest.name, checksum: newest.checksum)
        let births = documents.count == count + 1 ? BirthList(documents[count]["births"], count: count) : nil
        if births != nil { documents.removeLast() }
        // By the bytes of their `_id`s, which no update changes.
        var wanted: [ArraySlice<UInt8>: Int] = [:]
        for (place, entry) in documents.enumerated() {
            if let field = entry.first, field.name.isEmpty { wanted[Self.identity(field)] = place }
        }
        for layer in layers.dropLast().reversed() where !wanted.isEmpty {
            for entry in try await repository.require(layer.name, checksum: layer.checksum) {
                guard let field = entry.first, field.isNamed("_id"),
                    let place = wanted.removeValue(forKey: Self.identity(field))
                else { continue }
                documents[place] = entry
            }
        }
        guard wanted.isEmpty, documents.count == count, documents.reduce(0, { $0 + $1.byteCount }) == bytes else {
            throw DamagedObject(
                path: "\(repository)/\(newest.name)", problem: "has other documents than its backup says")
        }
        return (documents, births.map(Array.init) ?? Array(repeating: .unknown, count: count))
    }

    private static func identity(_ id: Document.Element) -> ArraySlice<UInt8> { [id.type.rawValue] + id.valueBytes }
}

/// One backup: the cluster at one version. It names every object that it needs, whichever backup has written that.
package struct Manifest: Sendable {
    struct Collection: Sendable {
        let definition: CollectionDefinition
        /// By groups, and within a group by keys.
        var segments: [Segment] = []
    }

    /// One stored document. Segments follow their collection.
    private struct Line: Codable {
        var version: Int64?
        var collection: CollectionDefinition?
        var segment: Segment?
        var user: Document?
        var role: Document?
        var sessions: StoredObject?
    }

    package let name: BackupName
    let version: Version
    var collections: [Collection]
    let users: UserSet
    /// Objects of `SessionMark`s.
    var sessions: [StoredObject] = []

    var segments: [Segment] { collections.flatMap(\.segments) }
    var objects: Set<StoredObject> { Set(segments.flatMap(\.layers) + sessions) }

    package var collectionCount: Int { collections.count { $0.definition.isVisible } }
    package var documentCount: Int { segments.reduce(0) { $0 + $1.count } }
    package var documentBytes: Int { segments.reduce(0) { $0 + $1.bytes } }
    /// Of the objects that this backup has written itself.
    package var addedBytes: Int {
        objects.reduce(0) { $1.name.hasPrefix(Self.objectPrefix(of: name)) ? $0 + $1.bytes : $0 }
    }

    static func objectPrefix(of name: BackupName) -> String { "data/\(name)-" }

    func encoded() throws -> [UInt8] {
        var lines =
            [Line(version: version.bits)]
            + collections.flatMap { [Line(collection: $0.definition)] + $0.segments.map { Line(segment: $0) } }
            + users.roles.map { Line(role: $0) } + users.users.map { Line(user: $0) }
        lines += sessions.map { Line(sessions: $0) }
        return try lines.flatMap { try BSONEncoder().encode($0).bytes }
    }
}

extension Manifest {
    /// - Returns: nil if the documents are no manifest of that name.
    init?(_ name: BackupName, _ documents: [Document]) {
        guard let lines = try? documents.map({ try BSONDecoder().decode(Line.self, from: $0) }),
            let version = lines.first?.version.map(Version.init(bits:)), version.milliseconds == name.milliseconds
        else { return nil }
        var collections: [Collection] = []
        for line in lines {
            if let definition = line.collection { collections.append(Collection(definition: definition)) }
            guard let segment = line.segment else { continue }
            guard !collections.isEmpty, [segment.count, segment.bytes].allSatisfy((0..<1 << 31).contains) else {
                return nil
            }
            collections[collections.count - 1].segments.append(segment)
        }
        self.init(
            name: name, version: version, collections: collections,
            users: UserSet(users: lines.compactMap(\.user), roles: lines.compactMap(\.role)),
            sessions: lines.compactMap(\.sessions))
        // A name must not lead out of the repository.
        let areSound = objects.allSatisfy {
            (0..<1 << 31).contains($0.bytes) && $0.name.hasPrefix("data/") && $0.name.count { $0 == "/" } == 1
        }
        guard areSound else { return nil }
    }
}

/// The manifests of a repository in one of their two folders.
package struct Manifests: Sendable {
    private let repository: Repository
    private let folder: String

    /// Those of whole backups.
    package static func finished(in repository: Repository) -> Self { Self(repository: repository, folder: "backups/") }

    /// Those of backups that are under way or were interrupted. Their segments are of different versions.
    static func unfinished(in repository: Repository) -> Self { Self(repository: repository, folder: "unfinished/") }

    /// Oldest first.
    package func names() async throws -> [BackupName] {
        try await repository.store.list(folder, after: "").compactMap(BackupName.init)
    }

    /// - Returns: nil if there is none of that name.
    package func read(_ name: BackupName) async throws -> Manifest? {
        guard let documents = try await repository.read("\(folder)\(name)") else { return nil }
        guard let manifest = Manifest(name, documents) else {
            throw DamagedObject(path: "\(repository)/\(folder)\(name)", problem: "is not the manifest of that backup")
        }
        return manifest
    }

    func write(_ manifest: Manifest) async throws {
        try await repository.write("\(folder)\(manifest.name)") { try manifest.encoded() }
    }

    func delete(_ name: BackupName) async throws { try await repository.store.delete("\(folder)\(name)") }
}
