import CairnBSON

/// Which strings of a document a text index takes in, each with its language and weight.
struct IndexedStrings: Sendable {
    typealias Visit = (BSONString, TextLanguage, _ weight: Double) throws(QueryError) -> Void

    /// The indexed paths by their names.
    private struct Branch: Sendable {
        var weight: Double?
        var children: [BSONString: Branch] = [:]

        mutating func insert(_ weight: Double, at rest: ArraySlice<FieldPath.Component>) {
            guard let first = rest.first else { return self.weight = weight }
            children[first.name, default: Branch()].insert(weight, at: rest.dropFirst())
        }
    }

    let language: TextLanguage
    /// The indexed paths, and the field that names a document's language.
    private(set) var paths: [FieldPath]
    private var root = Branch()
    private var takesAll = false
    private let languageField: BSONString

    /// - Parameter options: `weights`, `default_language` and `language_override` of the index.
    init(_ options: Document) throws(QueryError) {
        func text(_ name: String) throws(QueryError) -> BSONString {
            guard let text = options[name]?.asString else {
                throw QueryError(.typeMismatch, "The field '\(name)' must be a string")
            }
            return text
        }
        guard let language = TextLanguage.named(try text("default_language")) else {
            throw QueryError(.cannotCreateIndex, "default_language is not valid")
        }
        (self.language, languageField) = (language, try text("language_override"))
        guard let field = try? IndexKinds.path(languageField.string), field.components.count == 1 else {
            throw QueryError(.cannotCreateIndex, "language_override is not valid")
        }
        paths = [field]
        for weight in options["weights"]?.asDocument ?? Document() {
            let isAll = weight.name == "$**"
            let path = isAll ? FieldPath(unchecked: "$**") : try IndexKinds.path(weight.name.string)
            if isAll { takesAll = true } else { root.insert(weight.value.numericDouble ?? 1, at: path.components[...]) }
            paths.append(path)
        }
        guard paths.count > 1 else {
            throw QueryError(.cannotCreateIndex, "text index option 'weights' must specify fields or the wildcard")
        }
    }

    /// - Throws: code 17261 or 17262 where a document names a language that is none.
    func forEach(in document: Document, _ visit: Visit) throws(QueryError) {
        try enter(document, root, language, visit)
    }

    private func enter(
        _ document: Document, _ branch: Branch?, _ inherited: TextLanguage, _ visit: Visit
    ) throws(QueryError) {
        let language = try ownLanguage(of: document) ?? inherited
        for element in document {
            try WorkMeter.pass(2)
            let inner = branch?.children[element.name]
            guard takesAll ? isUnderWildcard(element.name) : inner != nil else { continue }
            try take(element.value, inner, language, isElement: false, visit)
        }
    }

    /// As in MongoDB, `$**` leaves out the names that no path can spell.
    private func isUnderWildcard(_ name: BSONString) -> Bool {
        name != languageField && !name.hasPrefix("$") && !name.utf8.contains(UInt8(ascii: "."))
    }

    private func take(
        _ value: Value, _ branch: Branch?, _ language: TextLanguage, isElement: Bool, _ visit: Visit
    ) throws(QueryError) {
        switch value {
        case .string(let text) where takesAll || branch?.weight != nil: try visit(text, language, branch?.weight ?? 1)
        case .document(let inner) where takesAll || branch?.children.isEmpty == false:
            try enter(inner, branch, language, visit)
        case .array(let array) where takesAll || !isElement:
            for element in array {
                try WorkMeter.pass(1)
                try take(element, branch, language, isElement: true, visit)
            }
        default: break
        }
    }

    private func ownLanguage(of document: Document) throws(QueryError) -> TextLanguage? {
        guard let value = document[languageField] else { return nil }
        guard let name = value.asString else {
            throw QueryError(ErrorCode(17261), "found language override field in document with non-string type")
        }
        guard let language = TextLanguage.named(name) else {
            throw QueryError(
                ErrorCode(17262),
                "language override unsupported: \(brief: value); if '\(languageField)' means something else, give the "
                    + "text index another language_override")
        }
        return language
    }
}
