/// The time slice of one evaluation of a write: how long it may hold the loop before it leaves the rest for later.
///
/// What a statement costs cannot be told from its text: it depends on the document, the indexes and the cache. So the
/// caller lends its clock. Without one, or where time stands still, ``GroupDatabaseOptions/changeCostAtOnce`` decides.
public struct WriteSlice {
    let now: () -> UInt64
    let endsAt: UInt64
    /// False while the caller takes no document of `GroupRequest.largeDocumentBytes` or more.
    let takesLargeDocument: Bool

    public init(now: @escaping () -> UInt64, endsAt: UInt64, takesLargeDocument: Bool = true) {
        self.now = now
        self.endsAt = endsAt
        self.takesLargeDocument = takesLargeDocument
    }
}
