import CairnBSON
import CairnDatabase
import CairnProtocol

extension GroupRequest {
    /// Whether it looks like what a client expects to be answered at once.
    private var isSmall: Bool {
        switch operation {
        case .find, .count, .findAndModify: body.byteCount < 1 << 10
        case .insert, .update, .delete:
            documents.count == 1 && documents[0].byteCount < 64 << 10 && !isAboutMany(documents[0])
        default: false
        }
    }

    /// Whether it is small, and a write or a read by `_id`.
    package var isShort: Bool { isSmall && (operation.isWrite || body.asksForID) }
}

extension Document {
    /// Of a read's body.
    package var asksForID: Bool {
        guard case .document(let filter)? = self["filter"], let first = filter.first else { return false }
        return first.isNamed("_id") && first.type != .document
    }
}
