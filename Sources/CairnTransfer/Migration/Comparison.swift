import CairnBSON

/// Compares every document of a migration's source with its copy, byte by byte.
package struct Comparison {
    /// So many differences of one collection are looked into.
    private static let suspectsMax = 100_000

    package private(set) var collectionCount = 0
    package private(set) var documentCount = 0
    package private(set) var differences: [String] = []
    /// Changes of the source while it was compared. With any, nothing can be said of the moment after.
    package private(set) var writeCount = 0

    package init(_ migration: Migration) async throws {
        var isSettled = try await migration.catchUp()
        let writesBefore = migration.writeCount
        let copies = migration.state.inOrder
        var walks: [(copy: MigrationState.Copy, count: Int, suspects: [Value])] = []
        var doneBytes = 0
        migration.observer.begin(total: UInt64(copies.reduce(0) { $0 + $1.copiedBytes }), done: 0)
        for copy in copies where !copy.definition.isView {
            var (count, suspects, last): (Int, [Value], Value?) = (0, [], nil)
            do {
                while suspects.count < Self.suspectsMax {
                    let page = try await migration.source.page(of: copy.definition, behind: last, after: migration.time)
                    guard let id = page.last?["_id"] else { break }
                    suspects += try await Self.differing(page, in: copy.target(in: migration.cluster))
                    (count, last, doneBytes) = (
                        count + page.count, id, page.reduce(doneBytes) { $0 + $1.byteCount }
                    )
                    migration.observer.advance(to: UInt64(doneBytes), about: "comparing \(copy.definition.fullName)")
                }
                walks.append((copy, count, suspects))
            } catch  where MongoSource.isOfCatalog(error) {
                // Its event counts as a write.
            }
        }
        isSettled = try await migration.catchUp() && isSettled
        (collectionCount, documentCount) = (copies.count, walks.reduce(0) { $0 + $1.count })
        writeCount = migration.writeCount - writesBefore
        guard writeCount == 0 else { return }
        if !isSettled { differences.append("the cluster has duplicates under a unique index of the source") }
        for (copy, count, suspects) in walks { try await examine(copy, count, suspects, migration) }
    }

    /// The `_id`s of those that the cluster lacks, or has otherwise.
    private static func differing(_ documents: [Document], in target: TargetCollection) async throws -> [Value] {
        var expected = Dictionary(documents.map { ($0["_id"] ?? .null, $0) }) { first, _ in first }
        try await target.find(Array(expected.keys)) { copies in
            for copy in copies {
                if let id = copy["_id"], expected[id]?.bytes == copy.bytes { expected[id] = nil }
            }
        }
        return expected.keys.map { $0.compacted() }
    }

    private mutating func examine(
        _ copy: MigrationState.Copy, _ count: Int, _ suspects: [Value], _ migration: Migration
    )
        async throws
    {
        let (definition, target) = (copy.definition, try copy.target(in: migration.cluster))
        var wrong: [Value] = []
        // Once more, since a time to live may have met one side earlier than the other.
        try await migration.source.fetch(suspects, of: definition, after: migration.time) {
            wrong += try await Self.differing($0, in: target)
        }
        if !wrong.isEmpty {
            let ids = wrong.prefix(5).map { ExtendedJSON.string(from: $0) }.joined(separator: ", ")
            differences.append(
                "\(definition.fullName): \(wrong.count) documents differ or are missing, such as _id \(ids)")
        }
        let copied = try await target.count()
        if copied != count, !definition.expires, suspects.count < Self.suspectsMax {
            differences.append("\(definition.fullName): MongoDB has \(count) documents, and the cluster has \(copied)")
        }
        let built = try await migration.cluster.documents(
            of: ["listIndexes": .text(definition.name)], in: definition.database)
        for index in definition.indexes where !built.contains(where: { $0["name"] == index["name"] }) {
            differences.append(
                "\(definition.fullName): the cluster lacks the index \(index["name"]?.stringValue ?? "")")
        }
    }
}
