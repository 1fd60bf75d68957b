import CairnBSON
import CairnProtocol
import CairnStorage

/// The fast path of `find`: a filter of nothing but `{_id: value}` is looked up, without a plan or a cursor.
struct PointReads {
    /// Reused, so that a lookup allocates no key.
    private var key: [UInt8] = []
    private var record: [UInt8] = []
    /// The replies to all point reads of one version have the same body.
    private var lastBody: (version: Version, body: Document)?

    init() { key.reserveCapacity(256) }

    /// - Returns: nil when the request is no point read, or needs the disk and the mode forbids that.
    mutating func find(
        _ request: GroupRequest, in collection: CollectionState, of engine: Engine, at version: Version?,
        _ context: EvaluationContext, _ mode: ReadMode
    ) throws -> GroupReply? {
        // The filter alone rules most other requests out.
        guard let filter = ReadBody(request.body).filter, let id = KeySpace.soleID(in: filter) else { return nil }
        var isCollated = collection.collation != nil
        // A router that has seen that it is a point read sends the filter alone.
        if request.body.count > 1 {
            let arguments = try FindArguments(request.body)
            guard arguments.sort == nil, arguments.projection == nil, arguments.skip == 0, arguments.hint == nil,
                arguments.batchSize != 0, ReadBody(request.body).tail == nil, !arguments.returnsKey,
                !arguments.showsRecordID, !arguments.isRanked, arguments.filter == filter
            else { return nil }
            isCollated = arguments.collation(in: collection) != nil
        }
        // Under a collation a string means all that are equal to it.
        guard id.asString == nil || !isCollated else { return nil }
        let slot = collection.makeIDKey(id, in: &key)
        let body = replyBody(at: version ?? engine.lastVersion)
        guard collection.owned.contains(slot) else { return GroupReply(body: body) }
        func read(_ key: [UInt8]) throws -> CachedRead {
            mode == .any ? .value(try engine.get(key[...], at: version)) : try engine.getCached(key[...], at: version)
        }
        guard case .value(var bytes) = try read(key) else { return nil }
        if collection.hasBirths, let birth = bytes {
            record.removeAll(keepingCapacity: true)
            KeySpace.appendPrefix(collection.id, .records, to: &record)
            record += birth
            record += key[KeySpace.prefixBytes...]
            guard case .value(let document) = try read(record) else { return nil }
            bytes = document
        }
        collection.idUse.note(now: context.nowMilliseconds)
        return GroupReply(body: body, documents: bytes.map { [Document(trusted: $0)] } ?? [])
    }

    private mutating func replyBody(at version: Version) -> Document {
        if let last = lastBody, last.version == version { return last.body }
        let body = CursorReply(cursor: 0, version: version).document
        lastBody = (version, body)
        return body
    }
}
