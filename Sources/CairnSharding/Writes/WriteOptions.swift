import CairnBSON

/// What a write command asks of all its statements besides their order.
struct WriteOptions {
    /// Documents need not keep the collection's rule.
    var bypassesValidation: Bool
    /// Whether the groups are to say what came of each statement, not only of all together.
    var wantsEach = false
    /// `Timestamp(0, 0)` is stored as it is.
    var keepsEmptyTimestamps: Bool

    /// As a client's command says.
    init(_ command: Document) {
        bypassesValidation = command.flag("bypassDocumentValidation") ?? false
        keepsEmptyTimestamps = command.flag("bypassEmptyTsReplacement") ?? false
    }

    /// What a group is told.
    func body(isOrdered: Bool, part: Int32, variables: Document? = nil) -> Document {
        WriteBody(
            isOrdered: isOrdered, part: part, variables: variables, bypassesValidation: bypassesValidation,
            keepsEmptyTimestamps: keepsEmptyTimestamps, wantsEach: wantsEach
        ).document
    }
}
