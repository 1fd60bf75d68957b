import CairnBSON
import CairnQuery

/// Commands about capped collections.
///
/// Such a collection lives in one group, because its order is one; the group drops its oldest documents as others come.
extension Router {
    /// `cloneCollectionAsCapped`.
    func cloneCollectionAsCapped(_ command: ClientCommand) async throws(QueryError) -> Document {
        let source = try namespace(of: command)
        guard let name = try command.body.string("toCollection") else {
            throw QueryError(
                .missingRequiredField,
                "BSON field 'cloneCollectionAsCapped.toCollection' is missing but a required field")
        }
        let target = try command.reach(Namespace(database: command.database, collection: name))
        try refuseCatalogWrite(target)
        let size = try cappedSize(command)
        guard try await collection(source, fresh: true, command.context) != nil else {
            throw QueryError(.namespaceNotFound, "cloneCollectionAsCapped source \(source) does not exist")
        }
        let limits = CappedLimits(bytes: size)
        guard try await createCapped(target, limits, command.context) != nil else {
            throw QueryError(
                .namespaceExists, "cloneCollectionAsCapped failed - destination collection \(target) already exists")
        }
        do throws(QueryError) {
            try await copy(source, into: target)
        } catch {
            _ = try? await dropCollection(target, ownStep)
            throw error
        }
        return Router.done
    }

    /// `convertToCapped`: a copy takes the collection's place, without its indexes and with as many of the last
    /// documents as fit.
    func convertToCapped(_ command: ClientCommand) async throws(QueryError) -> Document {
        let source = try namespace(of: command)
        try refuseCatalogWrite(source)
        let options = try cappedOptions(CappedLimits(bytes: try cappedSize(command)))
        try await replaceByCopy(source, for: command.context) { (_) throws(QueryError) in
            CopyShape(options: options.document, indexes: [], keepsIdentity: false, keepsOrder: true)
        }
        return Router.done
    }

    private func cappedSize(_ command: ClientCommand) throws(QueryError) -> Int64 {
        guard let size = try command.body.integer("size") else {
            throw QueryError(
                .missingRequiredField, "BSON field '\(command.name).size' is missing but a required field")
        }
        return try CollectionOptions.check(size: size, "size")
    }

    private func cappedOptions(_ limits: CappedLimits) throws(QueryError) -> CollectionOptions {
        try CollectionOptions(creating: ["capped": true, "size": .int64(limits.bytes)])
    }

    private func createCapped(
        _ namespace: Namespace, _ limits: CappedLimits, _ context: CommandContext
    ) async throws(QueryError) -> CollectionDescriptor? {
        if try await catalogued(namespace, fresh: true, context) != nil { return nil }
        let options = try cappedOptions(limits)
        return try await createCollection(
            namespace, options: options.document, placement: options.placement, context)
    }

    /// Copies all documents in their order, as far as they fit.
    func copy(_ source: Namespace, into target: Namespace) async throws(QueryError) {
        let arguments = AggregateArguments(stages: [], batchSize: 1000)
        let pipeline = try Pipeline(parsing: [])
        let cursor = try await open(
            pipeline, arguments, over: source, ownStep)
        do throws(QueryError) {
            while !cursor.isFinished {
                let batch = try await cursor.nextBatch(
                    1000, ownStep)
                if batch.isEmpty { break }
                let reply = try await insert(
                    ClientCommand(
                        name: "insert", database: target.database,
                        body: [
                            "insert": .string(BSONString(target.collection)), "bypassDocumentValidation": true,
                            "bypassEmptyTsReplacement": true,
                        ],
                        sequences: [("documents", batch)],
                        ownStep))
                if let error = WriteReply(reply).firstError { throw error }
            }
        } catch {
            closeAtGroups(cursor)
            throw error
        }
        closeAtGroups(cursor)
    }
}
