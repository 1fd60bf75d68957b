/// How much of the loop one evaluation of a write may have before it leaves the rest for later.
///
/// What a statement costs cannot be told from its text: it depends on the document, the indexes and the cache. So the
/// caller lends its clock. Without one, or where time stands still, ``GroupDatabaseOptions/changeCostAtOnce`` decides.
public struct WriteShare {
    let now: () -> UInt64
    let endsAt: UInt64
    /// Of the values that it writes.
    let bytesMax: Int
    /// Whether a document of ``largeDocumentBytes`` or more may be written now.
    let takesLargeDocument: Bool
    /// Whether such a document may go ahead in pieces, which takes longer.
    package var mayShip = true
    /// Whether the next share waits until the pieces of this one are applied.
    package var awaitsPieces = false

    public static let largeDocumentBytes = GroupRequest.largeDocumentBytes

    public init(now: @escaping () -> UInt64, endsAt: UInt64, bytesMax: Int = .max, takesLargeDocument: Bool = true) {
        self.now = now
        self.endsAt = endsAt
        self.bytesMax = bytesMax
        self.takesLargeDocument = takesLargeDocument
    }
}
