import CairnBSON
import CairnProtocol
import CairnQuery

// Finding a filter's groups parses it, and making their requests copies it, so both are offloaded for a long one.
extension Offloader {
    /// The groups that can hold documents which match a filter, as ``ShardKey`` finds them.
    func targets(
        for filter: Document, in descriptor: CollectionDescriptor, _ collation: Collation?, _ context: CommandContext
    ) async throws(QueryError) -> Targets {
        guard filter.byteCount > options.argumentBytesAtOnce else {
            return try ShardKey.targets(for: filter, in: descriptor, collation)
        }
        return try await offload(parsing: filter.byteCount, context) { () throws(QueryError) in
            try ShardKey.targets(for: filter, in: descriptor, collation)
        }
    }

    /// One request for each target. To make them copies the query several times, so another thread does that for one
    /// of many bytes.
    func calls(
        _ operation: GroupOperation, to targets: Targets, of descriptor: CollectionDescriptor, copying byteCount: Int,
        _ body: @escaping @Sendable () -> Document
    ) async -> [GroupCall] {
        await copying(byteCount) { targets.calls(operation, body(), of: descriptor) }
    }

    /// One request for each target, with `query` as its body.
    func calls(
        _ operation: GroupOperation, _ query: FindBody, to targets: Targets, of descriptor: CollectionDescriptor
    ) async -> [GroupCall] {
        await calls(operation, to: targets, of: descriptor, copying: query.filter.byteCount) { query.document }
    }

    /// The one chunk that can hold what a filter means: the collection's only one, or that of the `_id` that it names.
    ///
    /// - Parameter given: the statement's collation.
    func owner(
        for filter: Document, _ given: Document?, in descriptor: CollectionDescriptor, _ context: CommandContext
    ) async throws(QueryError) -> ChunkReference? {
        if let sole = descriptor.soleOwner { return sole }
        let collation = try descriptor.collation(asGiven: given)
        guard filter.byteCount > options.argumentBytesAtOnce else {
            return ShardKey.id(in: filter, collation).map { ShardKey.owner(of: $0, in: descriptor) }
        }
        return try await offload(parsing: filter.byteCount, context) { () throws(QueryError) in
            ShardKey.id(in: filter, collation).map { ShardKey.owner(of: $0, in: descriptor) }
        }
    }
}
