import CairnBSON

/// Tells the statements that take too long to parse on the loop.
enum StatementParsing {
    /// Nil if the statement may be parsed inline.
    ///
    /// - Parameter name: of the field that has its change.
    /// - Throws: what a worker has found wrong with it.
    static func need(
        of statement: Document, changing name: String? = nil, at index: Int, _ run: StatementRun,
        _ write: WriteOperation
    ) throws -> WriteNeed? {
        if let error = write.prepared?.errors[index] { throw error }
        guard statement.byteCount > write.term.options.argumentBytesAtOnce, write.canOffload,
            run.canPause || !write.hasWritten
        else { return nil }
        let options = write.term.options
        var filterBytes = (statement["q"] ?? statement["query"])?.asDocument?.byteCount ?? 0
        filterBytes += statement["arrayFilters"]?.asArray?.document.byteCount ?? 0
        // Among the constants may be the document that `$merge` inserts.
        let constantBytes = statement["c"]?.asDocument?.byteCount ?? 0
        guard
            filterBytes > options.argumentBytesAtOnce || constantBytes >= options.bytesCopiedAtOnce
                || isLong(change: name.flatMap { statement[$0] }, options)
        else { return nil }
        return .search(statement: index, after: run.earlierResult(index)?.after)
    }

    /// Paths of operators that are parsed in a few milliseconds.
    private static let pathsAtOnce = 1_000

    private static func isLong(change: Value?, _ options: GroupDatabaseOptions) -> Bool {
        // A pipeline is parsed throughout, as a filter is.
        guard case .document(let fields)? = change else {
            return change?.asArray?.document.byteCount ?? 0 > options.argumentBytesAtOnce
        }
        return fields.byteCount >= options.bytesCopiedAtOnce
            || fields.prefix { $0.name.utf8.first == UInt8(ascii: "$") }
                .contains { element in
                    guard let paths = element.value.asDocument else { return false }
                    let isFilter = element.isNamed("$pull") || element.isNamed("$pullAll")
                    return paths.count > Self.pathsAtOnce || isFilter && paths.byteCount > options.argumentBytesAtOnce
                }
    }
}
