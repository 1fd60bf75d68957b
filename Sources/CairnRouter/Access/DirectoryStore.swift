import CairnBSON
import CairnBase
import CairnProtocol
import CairnSecurity

/// Users and roles in the meta group: one document for each `DirectoryChange`, whose `_id` is its number.
package struct DirectoryStore: CatalogClient {
    private static let changesAtOnce = 200

    let catalog: Catalog

    /// The directory with all changes that were stored before this call, or up to a version.
    ///
    /// - Parameters:
    ///   - patience: for each page, in nanoseconds.
    ///   - deadline: for all of them.
    /// - Returns: also the changes that it has taken in.
    package func read(
        _ known: Directory, at version: Version? = nil, patience: UInt64, deadline: UInt64 = .max
    ) async throws(QueryError) -> (Directory, [DirectoryChange]) {
        var directory = known
        var changes: [DirectoryChange] = []
        // Until a page is empty: the change that has made an earlier one void is always further on.
        while true {
            var page = FindBody(
                filter: ["_id": ["$gt": .int64(directory.number)], "kind": ["$exists": true]], first: Self.changesAtOnce
            )
            page.sort = ["_id": 1]
            let context = CommandContext(deadline: min(deadline, clock.nanoseconds + patience))
            let reply = try await store.ask(
                .find, CatalogCollections.directory, body: page.document, at: version, context)
            guard !reply.documents.isEmpty else { return (directory, changes) }
            var sliceBegan = clock.nanoseconds
            for document in reply.documents {
                guard let number = try document.integer("_id"), number > directory.number else {
                    throw QueryError(.internalError, "the changes of the users are out of order")
                }
                let change = try DirectoryChange(parsing: document)
                directory.apply(change, numbered: number)
                changes.append(change)
                try await work.yield(since: &sliceBegan)
            }
        }
    }

    /// Whether no change was ever stored.
    func isEmpty(_ context: CommandContext) async throws(QueryError) -> Bool {
        let first = FindBody(filter: ["_id": 1], first: 1)
        return try await store.ask(.find, CatalogCollections.directory, body: first.document, context).documents.isEmpty
    }

    /// Stores a change as the next one of that directory.
    ///
    /// - Returns: false when somebody else has stored one first.
    package func append(
        _ change: DirectoryChange, after directory: Directory, deadline: UInt64
    ) async throws(QueryError) -> Bool {
        let context = CommandContext(deadline: deadline)
        var document = DocumentBuilder()
        document.append("_id", directory.number + 1)
        document.append(elementsOf: change.document)
        guard try await store.attempt(.insert, CatalogCollections.directory, document.finish(), context) else {
            return false
        }
        // Their numbers stay taken. Should this fail, they are only longer than they need be.
        var next = directory
        let void = next.apply(change, numbered: directory.number + 1)
        for start in stride(from: 0, to: void.count, by: Self.changesAtOnce) {
            let statements = void[start...].prefix(Self.changesAtOnce).map { number -> Document in
                ["q": ["_id": .int64(number)], "u": [:]]
            }
            _ = try? await store.ask(.update, CatalogCollections.directory, documents: statements, context)
        }
        return true
    }
}
