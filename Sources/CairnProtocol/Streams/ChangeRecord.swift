import CairnBSON

/// One change of one document, as a group's change log stores it and routers get it.
///
/// `{k: kind, c: collection, e: epoch, ns, u: uuid, id, s?: session, n?: number, w?: session, d?: description,
/// b?: before, a?: after, l?: true, o?: birth}`. The name is the one that the group knew then. The session is `s` for a
/// transaction and `w` for a retryable write.
package struct ChangeRecord: OperationBody {
    package enum Kind: Int32, Sendable {
        case insert = 1, update, replace, delete
    }

    package let document: Document

    package init(_ document: Document) { self.document = document }

    /// Leaves out the documents that no stream may ask for.
    ///
    /// - Parameter description: of an update; a change without one is a replacement.
    package init(
        from old: Document?, to new: Document?, description: Document?, in collection: CollectionDescriptor,
        by stamp: SessionStamp? = nil, isTransaction: Bool = false, birth: Birth? = nil
    ) {
        let kind: Kind = old == nil ? .insert : new == nil ? .delete : description == nil ? .replace : .update
        // Routers work out what happened to a collection from its entries before and after.
        let keepsImages = collection.id == .catalog || collection.keepsImages
        var (before, after) = (keepsImages ? old : nil, keepsImages || kind != .update ? new : nil)
        var hasNewLongOptions = false
        if collection.id == .catalog, let old {
            hasNewLongOptions = new.map { Self.longOptions(of: $0).bytes != Self.longOptions(of: old).bytes } ?? false
            before = Self.withoutLongOptions(old)
            if !hasNewLongOptions { after = after.map(Self.withoutLongOptions) }
        }
        let sizes = (before?.byteCount ?? 0) + (after?.byteCount ?? 0) + (description?.byteCount ?? 0)
        var builder = DocumentBuilder(capacity: 192 + sizes)
        builder.append("k", .int32(kind.rawValue))
        builder.append("c", .int64(Int64(collection.id.rawValue)))
        builder.append("e", Value(bitsOf: collection.epoch))
        builder.append("ns", collection.namespace)
        builder.append("u", .binary(Binary(collection.uuid, subtype: .uuid)))
        builder.append("id", (new ?? old)?["_id"] ?? .null)
        if let stamp {
            builder.append(isTransaction ? "s" : "w", .binary(stamp.uuid))
            builder.append("n", .int64(stamp.transactionNumber))
        }
        if let description { builder.append("d", description) }
        if let before { builder.append("b", before) }
        if let after { builder.append("a", after) }
        if hasNewLongOptions { builder.append("l", true) }
        if kind == .insert, let birth { builder.append("o", Value(bitsOf: birth.rawValue)) }
        document = builder.finish()
    }

    /// The options of a collection that may have megabytes. A record has them only where they are new.
    package static let longOptions: [BSONString] = ["validator", "pipeline", "comment"]

    private static func longOptions(of entry: Document) -> Document {
        entry["descriptor"]?.asDocument?["options"]?.asDocument?.keeping(longOptions) ?? Document()
    }

    private static func withoutLongOptions(_ entry: Document) -> Document {
        guard let descriptor = entry["descriptor"]?.asDocument, let options = descriptor["options"]?.asDocument else {
            return entry
        }
        let kept = longOptions.reduce(options) { $0.removing($1.string) }
        guard kept.byteCount < options.byteCount else { return entry }
        return entry.replacing("descriptor", with: .document(descriptor.replacing("options", with: .document(kept))))
    }

    package var kind: Kind? { Kind(rawValue: Int32(clamping: number("k"))) }
    package var collection: CollectionID { CollectionID(UInt32(clamping: number("c"))) }
    package var epoch: UInt64 { unsigned("e") ?? 0 }
    package var namespace: String { document["ns"]?.stringValue ?? "" }
    package var uuid: Value? { document["u"] }
    package var id: Value { document["id"] ?? .null }
    package var transaction: (session: Value, number: Int64)? { document["s"].map { ($0, number("n")) } }
    package var sessionMark: SessionMark? {
        (document["s"] ?? document["w"])?.asBinary
            .flatMap { SessionStamp(session: $0.data, transactionNumber: number("n")) }
            .map { SessionMark($0, isTransaction: document.contains("s")) }
    }
    /// MongoDB's `updateDescription`.
    package var description: Document? { document["d"]?.asDocument }
    /// Of an inserted document.
    package var birth: Birth? { unsigned("o").map { Birth($0) } }
    package var before: Document? { document["b"]?.asDocument }
    package var after: Document? { document["a"]?.asDocument }
    /// Whether ``after`` is a whole entry of the catalog. Otherwise its ``longOptions`` are left out, and as before.
    package var hasLongOptions: Bool { kind == .insert || document["l"]?.asBool == true }
}
