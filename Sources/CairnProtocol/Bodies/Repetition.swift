import CairnBSON

/// Marks a numbered write that is sent again while an earlier copy may still be on its way.
///
/// A group does not remember statements that changed nothing. If it answers a repetition so, an earlier copy that
/// comes late would be carried out after the client has its answer. So the group then stores this as a *fence*, and
/// turns away the copies before it.
package struct Repetition: Sendable {
    private static let field = "$repetition"

    /// Tells those apart who send under one number, as two routers do when a client retries. Never negative.
    package let sender: Int32
    /// How many copies of that sender have an unknown outcome.
    package var number: Int32 = 1

    package init(sender: UInt64) { self.sender = Int32(truncatingIfNeeded: sender) & .max }

    /// Nil for a first copy.
    package init?(in body: Document) {
        guard case .int64(let both)? = body[Self.field], both > 0 else { return nil }
        (sender, number) = (Int32(both >> 32), Int32(truncatingIfNeeded: both))
    }

    package func marking(_ body: Document) -> Document {
        body.appending(Self.field, .int64(Int64(sender) << 32 | Int64(number)))
    }
}
