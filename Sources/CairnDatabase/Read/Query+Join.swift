import CairnBSON
import CairnProtocol
import CairnQuery

/// The other collections that a pipeline joins with, where the group that runs it has them whole: nothing has to travel then.
///
/// The request says which they are. All are read at the version of the pipeline's own collection.
struct JoinedCollections: Sendable {
    private let collections: [BSONString: CollectionState]
    private var query: Query

    init(_ collections: [BSONString: CollectionState], for query: Query) {
        self.collections = collections
        self.query = query
        self.query.version = query.seen
    }

    /// Answers what a stage asks.
    ///
    /// - Parameter hasLimit: whether it reads under the query's ``ReadLimit``.
    func answer(_ request: ForeignRequest, hasLimit: Bool) throws {
        guard let collection = collections[BSONString(request.collection)] else {
            throw QueryError(
                .illegalOperation, "this part of a pipeline cannot read the collection '\(request.collection)'")
        }
        if request.takesPieces { return try answerPiece(of: collection, request, hasLimit: hasLimit) }
        let takesScan = request.keyField.map { !collection.descriptor.hasIndex(on: $0) } ?? false
        guard let equality = request.equality else {
            request.wasScan = takesScan
            let found = try documents(of: collection, request, request.pipeline, hasLimit: hasLimit)
            return request.fulfil(found ?? [], isComplete: found != nil)
        }
        let engines = query.joint[collection.id]?.parts.map(\.engine) ?? [query.engine]
        let side = JoinCache.Side(collection: collection.id, epoch: collection.epoch, field: BSONString(equality.field))
        let cache = query.options.joinCache
        let (known, missing) = cache.find(equality.values, on: side, in: engines, at: query.seen)
        guard !missing.isEmpty else { return request.fulfil(known, isComplete: true) }
        request.wasScan = takesScan
        let found = try documents(
            of: collection, request, ForeignEquality.pipeline(equality.field, in: missing), hasLimit: hasLimit)
        guard let found else { return request.fulfil([], isComplete: false) }
        cache.add(found, for: missing, equality, on: side, in: engines, at: query.seen)
        request.fulfil(known + found, isComplete: true)
    }

    private static let pieceBytes = 4 << 20

    /// Gives the next documents of an answer that may be large.
    private func answerPiece(of collection: CollectionState, _ request: ForeignRequest, hasLimit: Bool) throws {
        let stream: any DocumentStream
        if let open = request.source as? any DocumentStream {
            stream = open
            if !hasLimit { stream.liftLimit() }
        } else {
            stream = try makeStream(of: collection, request, request.pipeline, hasLimit: hasLimit)
            request.source = stream
        }
        var piece: [Document] = []
        var bytes = 0
        while bytes < Self.pieceBytes {
            guard let document = try stream.next() else {
                request.source = nil
                return request.fulfil(piece, isComplete: true)
            }
            piece.append(document)
            bytes += document.byteCount
        }
        request.fulfil(piece, isComplete: false)
    }

    /// What a stage asks for at once; nil when that is more than it takes.
    private func documents(
        of collection: CollectionState, _ request: ForeignRequest, _ pipeline: [Document], hasLimit: Bool
    ) throws -> [Document]? {
        let stream = try makeStream(of: collection, request, pipeline, hasLimit: hasLimit)
        var documents: [Document] = []
        var bytes = 0
        while let document = try stream.next() {
            bytes += document.byteCount
            guard bytes <= request.bytesMax else { return nil }
            documents.append(document)
        }
        return documents
    }

    private func makeStream(
        of collection: CollectionState, _ request: ForeignRequest, _ pipeline: [Document], hasLimit: Bool
    ) throws -> any DocumentStream {
        var query = query
        (query.collection, query.joined) = (collection, [:])
        if !hasLimit { query.documentsMax = nil }
        let body = AggregateBody(
            stages: pipeline, variables: request.variables, collation: request.collation,
            allowsDiskUse: ReadBody(query.request.body).allowsDiskUse)
        query.request.body = body.document
        return try query.aggregatePlan(mayBegin: true).documents()
    }
}

extension GroupRequest {
    /// The collections that the request names beside its own.
    ///
    /// - Parameter find: gives the collection of that number, as the epoch has it.
    /// - Returns: nil when `find` does.
    func joinedCollections(
        find: (CollectionID, _ epoch: UInt64) throws -> CollectionState?
    ) throws -> [BSONString: CollectionState]? {
        var collections: [BSONString: CollectionState] = [:]
        for joined in try ReadBody(body).joined() {
            guard let found = try find(joined.id, joined.epoch) else { return nil }
            collections[BSONString(joined.name)] = found
        }
        return collections
    }
}
