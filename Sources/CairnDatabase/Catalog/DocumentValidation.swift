import CairnBSON
import CairnQuery

/// A collection's rule for its documents: `validator` with `validationLevel` and `validationAction`.
struct DocumentValidation: Sendable {
    /// An error where an earlier build took what this one refuses, such as a pattern that is none to PCRE2. The
    /// collection is there all the same, and writes say what is wrong.
    let filter: Result<Filter, QueryError>
    /// `moderate`: documents that broke the rule before may go on doing so.
    let isModerate: Bool

    /// - Returns: nil when the options ask for no check: no validator, `validationLevel: off`, `validationAction: warn`.
    init?(options: Document, collation: Collation?) {
        guard let validator = options["validator"]?.asDocument, !validator.isEmpty else { return nil }
        let level = options["validationLevel"]?.stringValue ?? "strict"
        guard level != "off", options["validationAction"]?.stringValue ?? "error" == "error" else { return nil }
        var context = QueryContext()
        context.collation = collation
        // Under a meter of its own: that a request has no steps left says nothing about the validator.
        filter = WorkMeter().run {
            Result { () throws(QueryError) in try Filter(parsing: validator, context: context) }
        }
        isModerate = level == "moderate"
    }

    /// - Parameter old: what `new` replaces, nil for an insertion.
    /// - Throws: ``QueryError`` 121.
    func check(_ new: Document, replacing old: Document?) throws {
        let filter = try filter.mapError {
            QueryError($0.code, "the collection's validator has to be changed with collMod: \($0.message)")
        }.get()
        if try accepts(new, filter) { return }
        if isModerate, let old, try !accepts(old, filter) { return }
        var info = DocumentBuilder()
        if let id = new["_id"] { info.append("failingDocumentId", id) }
        info.append("details", filter.failureDetails(for: new))
        var details = DocumentBuilder()
        details.append("errInfo", info.finish())
        throw QueryError(.documentValidationFailure, "Document failed validation", details: details.finish())
    }

    /// A document on which an expression fails is not what it asks for.
    private func accepts(_ document: Document, _ filter: Filter) throws -> Bool {
        do { return try filter.matches(document) } catch {
            try WorkMeter.current?.checkEnd()
            return false
        }
    }
}
