import CairnBSON

/// A change to a document: operators, a replacement, or a pipeline. Parsed and checked once, applied to any number.
public struct Update: Sendable {
    public enum Kind: Sendable { case operators, replacement, pipeline }

    /// What applying gave.
    public struct Outcome: Sendable {
        public let document: Document
        /// False when the bytes are the same as before.
        public let isModified: Bool
    }

    private enum Body: Sendable {
        case operators(UpdateTree)
        case replacement(Document)
        case pipeline([DocumentTransform])
    }

    /// The largest document, as in MongoDB.
    public static let documentBytesMax = 16 << 20

    public let kind: Kind
    private let body: Body
    private let arrayFilters: [String: ArrayFilter]
    private var alwaysPushes = false
    /// The array in front of the positional `$`, when a path has one: apply with ``Filter/matchedArrayIndex(in:arrayPath:)``.
    public let positionalPath: FieldPath?
    /// The fields of the top level that may change; nil when any may.
    public let touchedFields: [BSONString]?
    /// Levels of a document that is stored. A message may have more, so that commands and answers can hold it.
    public static let depthMax = 180
    /// Whether a result can be deeper than its parts were known to be.
    private let checksDepth: Bool
    private var remains: Remains?

    /// - Parameter value: A document (operators or a replacement) or an array (a pipeline).
    /// - Throws: code 9 (FailedToParse), 40 (ConflictingUpdateOperators), 52, 56 and what else MongoDB says.
    public init(
        parsing value: Value, arrayFilters: [Document] = [], context: QueryContext = QueryContext()
    ) throws(QueryError) {
        var scope = VariableScope(context)
        switch value {
        case .document(let document):
            if let first = document.first, first.name.utf8.first == 0x24 {
                var parser = UpdateParser(scope: scope)
                try parser.parse(document, arrayFilters: arrayFilters)
                kind = .operators
                body = .operators(parser.tree)
                self.arrayFilters = parser.arrayFilters
                positionalPath = parser.positionalPath
                touchedFields = parser.touchedFields
                (checksDepth, alwaysPushes) = (parser.checksDepth, parser.alwaysPushes)
                let byteCount = arrayFilters.reduce(document.byteCount) { $0 + $1.byteCount }
                remains = .of((body, self.arrayFilters, touchedFields), parsedFrom: byteCount)
                return
            }
            for element in document where element.name.utf8.first == 0x24 {
                throw QueryError(
                    .dollarPrefixedFieldName,
                    "The dollar ($) prefixed field '\(element.name)' in '\(element.name)' is not allowed in the context of "
                        + "an update's replacement document. Consider using an aggregation pipeline with $replaceWith.")
            }
            if document.count(where: { $0.isNamed("_id") }) > 1 { throw Document.severalIDs }
            kind = .replacement
            body = .replacement(
                context.keepsEmptyTimestamps ? document : document.fillingEmptyTimestamps(with: context.timestamp))
            checksDepth = true
        case .array(let array):
            var stages: [DocumentTransform] = []
            for element in array {
                guard case .document(let stage) = element else {
                    throw QueryError(.typeMismatch, "Each element of the 'pipeline' array must be an object")
                }
                stages.append(try DocumentTransform(parsing: stage, scope: &scope))
            }
            kind = .pipeline
            body = .pipeline(stages)
            remains = .of(stages, parsedFrom: array.document.byteCount)
            checksDepth = true
        default:
            throw QueryError(.failedToParse, "Update argument must be either an object or an array")
        }
        guard arrayFilters.isEmpty else {
            throw QueryError(
                .failedToParse,
                kind == .pipeline
                    ? "Cannot specify arrayFilters and a pipeline update"
                    : "Cannot specify arrayFilters and a replacement-style update")
        }
        self.arrayFilters = [:]
        positionalPath = nil
        touchedFields = nil
    }

    /// The document as it is after the update.
    ///
    /// - Parameter matchedIndex: What ``Filter/matchedArrayIndex(in:arrayPath:)`` says, when ``positionalPath`` is set.
    /// - Throws: code 66 (ImmutableField) when `_id` would change, 10334 (BSONObjectTooLarge), and what the operators
    ///   say about values that they do not fit.
    public func apply(to document: Document, matchedIndex: Int? = nil) throws(QueryError) -> Outcome {
        let id = document["_id"]
        var result: Document
        switch body {
        case .operators(let tree):
            result = try tree.apply(to: document, situation(document, matchedIndex, isInsert: false))
            if let id { try Self.checkID(of: result, is: id, isReplacement: false) }
        case .replacement(let replacement):
            result = try Self.replace(id, replacement)
        case .pipeline(let stages):
            result = try Self.replace(id, Self.apply(stages, to: document))
        }
        var isModified = alwaysPushes || result != document
        // MongoDB compares a replacement as it was sent, where `_id` may not be the first field, with the document, where it is.
        // Programs take `nModified: 0` for a sign that somebody else was faster.
        if case .replacement(let replacement) = body, replacement.first?.isNamed("_id") == false,
            replacement.contains("_id")
        {
            isModified = true
        }
        if isModified { try check(result) }
        return Outcome(document: isModified ? result : document, isModified: isModified)
    }

    /// What it has changed of a document, for change streams (``UpdateDescription``); nil for a replacement.
    package func description(from old: Document, to new: Document) -> Document? {
        switch body {
        case .operators(let tree): UpdateDescription.of(old, new, guidedBy: tree)
        case .pipeline: UpdateDescription.of(old, new)
        case .replacement: nil
        }
    }

    /// The document that an upsert inserts: what the filter demands, changed by the update.
    ///
    /// - Parameter newID: The `_id` if neither filter nor update gives one.
    public func upsertDocument(filter: Filter, newID: Value) throws(QueryError) -> Document {
        var base = Document()
        var result: Document
        switch body {
        case .replacement(let replacement):
            let ids = filter.equalityFields.filter { $0.path == .id }
            guard ids.count <= 1 else {
                throw QueryError(
                    .notSingleValueField, "cannot infer query fields to set, path '_id' is matched twice")
            }
            result = try Self.replace(ids.first?.value, replacement)
            // With a new `_id` the filter would not find it, and each repetition would insert another.
            if !result.contains("_id"), let part = filter.equalityFields.first(where: { $0.path.head == "_id" }) {
                throw QueryError(
                    .notExactValueField,
                    "field at '_id' must be exactly specified, field at sub-path '\(part.path)' found")
            }
        case .operators, .pipeline:
            var tree = UpdateTree(path: "")
            let fields = filter.equalityFields
            try WorkMeter.pass(64 * fields.count)
            for (path, value) in fields {
                do {
                    try tree.insert(.set(value), at: path.components.map(UpdateTree.Step.field)[...], of: path.string)
                } catch {
                    throw QueryError(
                        .notSingleValueField, "cannot infer query fields to set, path '\(path)' is matched twice")
                }
            }
            tree.finish()
            base = try tree.apply(to: base, situation(base, nil, isInsert: true))
            let id = base["_id"]
            if case .operators(let operators) = body {
                result = try operators.apply(to: base, situation(base, nil, isInsert: true))
                if let id { try Self.checkID(of: result, is: id, isReplacement: false) }
            } else if case .pipeline(let stages) = body {
                result = try Self.replace(id, Self.apply(stages, to: base))
            } else {
                result = base
            }
        }
        if let id = result["_id"] {
            switch id {
            case .array, .regex, .undefined:
                throw QueryError(.invalidIdField, "The '_id' value cannot be of type \(id.type.alias)")
            default: break
            }
            if result.first?.name != "_id" { result = result.removing("_id").prepending("_id", id) }
        } else {
            result = result.prepending("_id", newID)
        }
        try check(result)
        return result
    }

    private func situation(_ document: Document, _ matchedIndex: Int?, isInsert: Bool) -> UpdateTree.Situation {
        UpdateTree.Situation(
            action: .init(original: document, isInsert: isInsert), matchedIndex: matchedIndex,
            arrayFilters: arrayFilters)
    }

    /// A replacement keeps the `_id` that was there.
    private static func replace(_ id: Value?, _ replacement: Document) throws(QueryError) -> Document {
        guard let id else { return replacement }
        guard let new = replacement["_id"] else { return replacement.prepending("_id", id) }
        guard new == id else {
            throw QueryError(
                .immutableField,
                "After applying the update, the (immutable) field '_id' was found to have been altered to _id: "
                    + "\(brief: new)"
            )
        }
        if replacement.first?.name == "_id" && new.isIdentical(to: id) { return replacement }
        return replacement.removing("_id").prepending("_id", id)
    }

    private static func checkID(of document: Document, is id: Value, isReplacement: Bool) throws(QueryError) {
        guard let new = document["_id"], new.isIdentical(to: id) else {
            throw QueryError(
                .immutableField, "Performing an update on the path '_id' would modify the immutable field '_id'")
        }
    }

    /// Also for a part of the result, while that grows: one operator may put a large value in thousands of places.
    static func check(byteCount: Int) throws(QueryError) {
        guard byteCount > documentBytesMax else { return }
        throw QueryError(
            .bsonObjectTooLarge, "Resulting document after update is larger than \(documentBytesMax) bytes")
    }

    private static func apply(_ stages: [DocumentTransform], to document: Document) throws(QueryError) -> Document {
        var result = document
        for stage in stages {
            try WorkMeter.pass(result.byteCount >> 6)
            result = try stage.apply(to: result)
        }
        return result
    }

    private func check(_ document: Document) throws(QueryError) {
        try Self.check(byteCount: document.byteCount)
        if checksDepth && document.exceedsDepth(Self.depthMax) {
            throw QueryError(.overflow, "Document exceeds maximum nested object depth of \(Self.depthMax)")
        }
    }
}
