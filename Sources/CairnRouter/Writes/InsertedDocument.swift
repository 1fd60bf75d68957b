import CairnBSON
import CairnProtocol
import CairnQuery

/// A document of an insertion as the groups take it, and what its router has to know of it.
struct InsertedDocument: Sendable {
    /// A larger one is prepared on another thread: all its fields are walked, and all of it may be its `_id`.
    static let bytesAtOnce = 256 << 10

    let document: Document
    let id: Value
    let isIDOurs: Bool
    /// Of the `_id`'s encoding.
    let hash: UInt64
    let slot: UInt16
    /// Why no group is to be asked.
    private(set) var refusal: QueryError?

    /// - Parameters:
    ///   - time: what an empty timestamp becomes; nil keeps it.
    ///   - newID: for a document that has none.
    @inline(__always)
    init(_ given: Document, at time: @autoclosure () -> Timestamp?, id newID: @autoclosure () -> ObjectID) {
        var checked = given
        do throws(QueryError) { checked = try given.checkedForInsertion(at: time()) } catch { refusal = error }
        (document, id, isIDOurs) = checked.withID(newID())
        let key = StoredValue.encode(id)
        (hash, slot) = (XXH64.hash(key), HashSlot.slot(ofEncodedKey: key[...]))
    }
}

extension Document {
    /// The document with `_id` as its first field, which is where the groups expect it.
    func withID(_ newID: @autoclosure () -> ObjectID) -> (Document, id: Value, isNew: Bool) {
        var isFirst = true
        for element in self {
            if element.name == "_id" {
                if isFirst { return (self, element.value, false) }
                var builder = DocumentBuilder()
                builder.append(element: element)
                for other in self where other.name != "_id" { builder.append(element: other) }
                return (builder.finish(), element.value, false)
            }
            isFirst = false
        }
        let id = Value.objectID(newID())
        var builder = DocumentBuilder()
        builder.reserve(byteCount + 20)
        builder.append("_id", id)
        builder.append(elementsOf: self)
        return (builder.finish(), id, true)
    }
}
