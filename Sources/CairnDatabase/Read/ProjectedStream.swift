import CairnBSON
import CairnQuery

/// The results of a `find` as it wants to see them: projected, or as the keys that led to them.
final class ProjectedStream: DocumentStream {
    struct Shape {
        private let projection: Projection?
        private let sort: SortSpecification?
        private let returnsKey: Bool
        private let keepsDocuments: Bool
        private let showsRecordID: Bool
        private let dropsMeasure: Bool

        /// The paths that it looks at; nil when it may be anything.
        var shown: [FieldPath]? { returnsKey || showsRecordID ? nil : projection?.includedPaths }

        /// Nil where documents are wanted as they are.
        init?(_ arguments: FindArguments, sort: SortSpecification?, context: QueryContext) throws {
            projection = try arguments.projection.flatMap {
                $0.isEmpty ? nil : try Projection(parsing: $0, context: context, allowsMetadata: true)
            }
            dropsMeasure = context.measure != nil && !arguments.keepsMeasure
            guard projection != nil || arguments.returnsKey || arguments.showsRecordID || dropsMeasure else {
                return nil
            }
            try projection?.check(beside: sort)
            (self.sort, returnsKey) = (sort, arguments.returnsKey)
            (keepsDocuments, showsRecordID) = (arguments.keepsDocuments, arguments.showsRecordID)
        }

        /// - Parameter isAtHand: whether the selection still stands on the document, as it does not behind a sort.
        fileprivate func apply(to document: Document, of selection: Selection, isAtHand: Bool) throws -> Document {
            var result = document
            if returnsKey {
                let key = isAtHand ? try selection.source.currentKey() : selection.source.key(of: document)
                result = keepsDocuments ? document.appending("$key", .document(key)) : key
            } else if let projection {
                result = try projection.apply(document, matchedBy: selection.filter)
                if projection.hasMetadata {
                    result = try projection.addingMetadata(
                        to: result, of: document, sort: sort, recordID: selection.source.recordID(of: document))
                }
            }
            if dropsMeasure { result = Measure.removing(from: result) }
            return showsRecordID ? result.appending("$recordId", try selection.source.recordID(of: document)) : result
        }
    }

    private let input: any DocumentStream
    private let selection: Selection
    private let shape: Shape

    /// - Parameter input: the selection, or what sorts it.
    init(_ input: any DocumentStream, of selection: Selection, as shape: Shape) {
        (self.input, self.selection, self.shape) = (input, selection, shape)
    }

    func next() throws -> Document? {
        try input.next().map { try shape.apply(to: $0, of: selection, isAtHand: input === selection) }
    }

    func rank(before later: SortSpecification?) -> [UInt8] { input.rank(before: later) }
    func liftLimit() { input.liftLimit() }
    var heldBytes: Int { input.heldBytes }
    func rest(in store: any SpillStore) throws { try input.rest(in: store) }
}

extension Projection {
    /// - Parameter filter: what the document has matched, which says what a positional `$` means.
    func apply(_ document: Document, matchedBy filter: Filter) throws -> Document {
        try apply(
            document, matchedIndex: positionalPath.flatMap { try filter.matchedArrayIndex(in: document, arrayPath: $0) }
        )
    }
}
