import CairnBSON
import CairnProtocol
import CairnQuery

/// An element of the `indexes` of `createIndexes`, checked.
struct IndexSpecification {
    /// Each replica parses it on its loop.
    static let bytesMax = 32 << 10

    /// What is asked for, without a number; nil for the index on `_id`, which is always there.
    let descriptor: IndexDescriptor?

    /// - Throws: code 67 (CannotCreateIndex) and its neighbours for what cannot be an index, 115 for what is none here.
    init(_ specification: Document, ignoresUnknown: Bool = false) throws(QueryError) {
        let filterBytes = specification["partialFilterExpression"]?.asDocument?.byteCount ?? 0
        guard specification.byteCount - filterBytes <= Self.bytesMax else {
            throw QueryError(
                .cannotCreateIndex,
                "the name, key and options of an index may have \(Self.bytesMax) bytes, beside its partial filter")
        }
        guard let key = try specification.nested("key") else {
            throw QueryError(.failedToParse, "The 'key' field is a required property of an index specification")
        }
        guard !key.isEmpty else { throw QueryError(.cannotCreateIndex, "Index keys cannot be empty.") }
        guard let name = try specification.string("name"), !name.isEmpty else {
            throw QueryError(.failedToParse, "The 'name' field is a required property of an index specification")
        }
        guard name != "*" else { throw QueryError(.badValue, "The index name '*' is not valid.") }
        let normalized = try Self.normalized(key)
        let isID = normalized == ["_id": 1]
        guard normalized != ["_id": -1] else {
            throw QueryError(.badValue, "The field 'key' for an _id index must be {_id: 1}, but got \(brief: key)")
        }
        guard isID || name != "_id_" else {
            throw QueryError(.badValue, "The index name '_id_' is reserved for the _id index")
        }
        let kind = IndexKinds.kind(of: normalized)
        guard !kind.traits.isSearch else {
            throw QueryError(.cannotCreateIndex, "\(brief: key) is no key pattern: use createSearchIndexes")
        }
        let (canonical, ownOptions) = try kind.canonical(normalized, specification)
        var descriptor = IndexDescriptor(id: IndexID(0), name: name, key: canonical)
        var others = DocumentBuilder()
        for element in specification {
            switch element.name.string {
            // Every build lets others read and write, and none drops documents.
            case "key", "name", "ns", "dropDups": continue
            case "v":
                guard element.value.isNumber else { throw Self.wrongType("v", "number", element.value) }
                guard let version = element.value.intExactly, (1...2).contains(version) else {
                    throw QueryError(
                        .cannotCreateIndex,
                        "Invalid index specification: cannot create an index with v=\(brief: element.value)")
                }
            case "unique": descriptor.isUnique = try Self.flag(element)
            case "sparse": descriptor.isSparse = try Self.flag(element)
            case "partialFilterExpression":
                guard case .document(let filter) = element.value else {
                    throw QueryError(.cannotCreateIndex, "'partialFilterExpression' must be an object")
                }
                descriptor.partialFilter = filter
            case "collation":
                guard case .document(let given) = element.value, !given.isEmpty else {
                    throw QueryError(.typeMismatch, "The field 'collation' must be a non-empty object")
                }
                // `simple` is kept for the moment: it is not the same as leaving it to the collection.
                others.append("collation", .document(try Collation.parse(given)?.document ?? IndexSpecification.simple))
            case "expireAfterSeconds":
                others.append("expireAfterSeconds", try Self.seconds(element.value, ifWrong: .cannotCreateIndex))
            case "hidden":
                guard element.value.isNumber || element.value.asBool != nil else {
                    throw QueryError(
                        .typeMismatch, "The field 'hidden' must be a bool, not \(element.value.type.alias)")
                }
                if element.value.isTruthy { others.append("hidden", true) }
            case "prepareUnique": if try Self.flag(element) { others.append("prepareUnique", true) }
            case "wildcardProjection":
                guard case .document = element.value else {
                    throw QueryError(.typeMismatch, "The field 'wildcardProjection' must be a non-empty object")
                }
                others.append(element: element)
            case "comment", "background": others.append(element: element)
            case "storageEngine":
                guard element.type == .document else { throw Self.wrongType("storageEngine", "object", element.value) }
                others.append(element: element)
            case let option where kind.traits.options.contains(option): continue
            case "weights":
                throw QueryError(.cannotCreateIndex, "the field 'weights' can only be specified with text indexes")
            // MongoDB lists these of any index, and passes over the other kinds' options.
            case "default_language", "language_override", "bucketSize": others.append(element: element)
            case let option where IndexKinds.options.contains(option) || ignoresUnknown: continue
            case let option:
                throw QueryError(
                    .invalidIndexSpecificationOption,
                    "The field '\(option)' is not valid for an index specification. Specification: "
                        + "\(brief: specification)"
                )
            }
        }
        others.append(elementsOf: ownOptions)
        descriptor.options = others.finish()
        guard !isID else {
            // As `listIndexes` shows that of a clustered collection, and a dump has it.
            if specification.flag("clustered") == true { descriptor.isUnique = false }
            try Self.checkID(descriptor)
            self.descriptor = nil
            return
        }
        try Self.check(descriptor)
        self.descriptor = descriptor
    }

    private static func wrongType(_ option: String, _ type: String, _ value: Value) -> QueryError {
        QueryError(.typeMismatch, "The field '\(option)' must be a \(type), not \(value.type.alias)")
    }

    private static func flag(_ element: Document.Element) throws(QueryError) -> Bool {
        guard element.value.isNumber || element.value.asBool != nil else {
            throw wrongType(element.name.string, "bool", element.value)
        }
        return element.value.isTruthy
    }

    /// The key pattern with directions 1 and -1, as descriptors have it.
    private static func normalized(_ key: Document) throws(QueryError) -> Document {
        var plain = DocumentBuilder()
        for element in key {
            let field = element.name.string
            if element.value.asString != nil {
                plain.append(field, element.value)
                continue
            }
            guard element.value.isNumber, let direction = element.value.numericDouble, direction != 0,
                !direction.isNaN
            else {
                throw QueryError(
                    .cannotCreateIndex,
                    "Values in v:2 index key pattern must be numbers > 0, numbers < 0, or strings: \(field)")
            }
            plain.append(field, .int32(direction > 0 ? 1 : -1))
        }
        return plain.finish()
    }

    /// What of an index's options the one on `_id` may not have.
    private static func checkID(_ descriptor: IndexDescriptor) throws(QueryError) {
        if descriptor.isHidden { throw QueryError(.badValue, "can't hide _id index") }
        for (isGiven, option) in [
            (descriptor.isSparse, "sparse"), (descriptor.partialFilter != nil, "partialFilterExpression"),
            (descriptor.expireAfterSeconds != nil, "expireAfterSeconds"),
            (descriptor.isUnique, "unique"),
        ] where isGiven {
            throw QueryError(
                .invalidIndexSpecificationOption,
                "The field '\(option)' is not valid for an _id index specification")
        }
    }

    /// Whether the parts of an index go together.
    static func check(_ descriptor: IndexDescriptor) throws(QueryError) {
        if descriptor.isUnique, descriptor.preparesUnique {
            throw QueryError(.cannotCreateIndex, "cannot mix 'unique' and 'prepareUnique' options")
        }
        var context = QueryContext()
        context.collation = try Collation.parse(given: descriptor.collation)
        let filter = try descriptor.partialFilter.map { (filter) throws(QueryError) in
            try Filter(parsing: filter, context: context)
        }
        try filter?.checkPartialIndex()
        _ = try IndexKeyExtractor(pattern: descriptor.key, options: descriptor.options)
        if descriptor.isSparse, filter != nil {
            throw QueryError(.cannotCreateIndex, "cannot mix 'partialFilterExpression' and 'sparse' options")
        }
        try checkOptions(descriptor)
        if descriptor.expireAfterSeconds != nil {
            try checkExpiring(descriptor.key, ifWrong: .cannotCreateIndex)
        }
    }

    /// Whether its kind takes its options, of which the collation may have come from the collection.
    static func checkOptions(_ descriptor: IndexDescriptor) throws(QueryError) {
        if descriptor.preparesUnique { try checkChangeOfUnique(descriptor) }
        let isCollated = descriptor.collation != nil && descriptor.collation != simple
        let given = [
            ("unique", descriptor.refusesDuplicates), ("sparse", descriptor.isSparse), ("collation", isCollated),
        ]
        for case (let option, true) in given {
            guard let code = descriptor.traits.refusedOptions[option] else { continue }
            let advice = option == "collation" ? ": give it the collation {locale: 'simple'}" : ""
            throw QueryError(
                code, "Index type '\(descriptor.traits.name)' does not support the \(option) option\(advice)")
        }
    }

    /// Whether its entries stay the same when it becomes unique, or ceases to be.
    static func checkChangeOfUnique(_ descriptor: IndexDescriptor) throws(QueryError) {
        guard descriptor.traits.hasOtherKeysIfUnique else { return }
        throw QueryError(
            .cannotCreateIndex,
            "a \(descriptor.traits.name) index is unique or not from the start: drop it, and make it with or without "
                + "'unique'")
    }

    // MARK: - Collation

    private static let simple: Document = ["locale": "simple"]

    /// The index as it is made in a collection: with the collection's collation when it names none.
    static func resolved(_ index: IndexDescriptor, in descriptor: CollectionDescriptor) -> IndexDescriptor {
        var index = index
        if index.collation == simple {
            index.options = index.options.removing("collation")
        } else if index.collation == nil, let inherited = descriptor.options["collation"] {
            index.options.set("collation", inherited)
        }
        return index
    }

    // MARK: - Expiry

    /// `expireAfterSeconds`, when it is a number of seconds that MongoDB takes.
    static func seconds(_ value: Value, ifWrong code: ErrorCode) throws(QueryError) -> Int64 {
        guard value.isNumber, let number = value.numericDouble else {
            throw QueryError(
                code,
                "TTL index 'expireAfterSeconds' option must be numeric, but received a type of '\(value.type.alias)'")
        }
        guard number >= 0, number <= Double(Int32.max) else {
            throw QueryError(
                code,
                "TTL index 'expireAfterSeconds' option must be within an acceptable range, try a different number than "
                    + "\(brief: value)")
        }
        return Int64(number)
    }

    /// Whether an index with this key can delete documents.
    static func checkExpiring(_ key: Document, ifWrong code: ErrorCode) throws(QueryError) {
        guard key.count == 1, let field = key.first else {
            throw QueryError(code, "TTL indexes are single-field indexes, compound indexes do not support TTL.")
        }
        guard field.value.isNumber, field.name != "$**", !field.name.string.hasSuffix(".$**") else {
            throw QueryError(code, "TTL indexes are ascending or descending indexes on one field, not \(brief: key)")
        }
        guard field.name != "_id" else {
            throw QueryError(code, "The field 'expireAfterSeconds' is not valid for an _id index specification")
        }
    }

    // MARK: - What is there already

    /// The index of the same name or key, when it says the same.
    ///
    /// - Throws: code 85 or 86 when it does not.
    static func existing(
        _ wanted: IndexDescriptor, in descriptor: CollectionDescriptor
    ) throws(QueryError) -> IndexDescriptor? {
        let wanted = resolved(wanted, in: descriptor)
        if let index = descriptor.index(named: wanted.name) {
            guard isSameIndex(index, wanted) else {
                throw QueryError(
                    .indexKeySpecsConflict,
                    "An existing index has the same name as the requested index. When index names are not specified, they "
                        + "are auto generated and can cause conflicts. Please refer to our documentation. Requested "
                        + "index: \(brief: wanted.document), existing index: \(brief: index.document)")
            }
            guard index.expireAfterSeconds == wanted.expireAfterSeconds, index.preparesUnique == wanted.preparesUnique,
                // Any version of an index serves.
                index.traits.options.allSatisfy({ $0.hasSuffix("Version") || index.options[$0] == wanted.options[$0] })
            else {
                throw QueryError(
                    .indexOptionsConflict,
                    "An equivalent index already exists with the same name but different options. Requested index: "
                        + "\(brief: wanted.document), existing index: \(brief: index.document)")
            }
            return index
        }
        if let index = descriptor.indexes.first(where: { !$0.isOfTime && isSameIndex($0, wanted) }) {
            throw QueryError(.indexOptionsConflict, "Index already exists with a different name: \(index.name)")
        }
        if wanted.traits.name == "text", let index = descriptor.indexes.first(where: { $0.traits.name == "text" }) {
            throw QueryError(
                .cannotCreateIndex,
                "only one text index per collection allowed, found existing text index '\(index.name)'")
        }
        return nil
    }

    /// Whether two indexes have the same entries and forbid the same; whether one is hidden or deletes is not asked.
    private static func isSameIndex(_ left: IndexDescriptor, _ right: IndexDescriptor) -> Bool {
        left.key == right.key && left.isUnique == right.isUnique && left.isSparse == right.isSparse
            && left.partialFilter == right.partialFilter && left.wildcardProjection == right.wildcardProjection
            && left.collation == right.collation
    }
}

extension IndexDescriptor {
    /// An index as `createIndexes` would be told to make it.
    var specification: Document {
        var builder = DocumentBuilder()
        builder.append("v", .int32(2))
        builder.append("key", .document(key))
        builder.append("name", .text(name))
        if isUnique { builder.append("unique", .bool(true)) }
        if isSparse { builder.append("sparse", .bool(true)) }
        if let filter = partialFilter { builder.append("partialFilterExpression", .document(filter)) }
        for element in options where element.name != "$rules" { builder.append(element: element) }
        return builder.finish()
    }
}

extension CollectionDescriptor {
    /// The index that every collection has, as `listIndexes` shows it.
    var idIndex: Document {
        guard var index = options["clusteredIndex"]?.asDocument else {
            let plain: Document = ["v": 2, "key": ["_id": 1], "name": "_id_"]
            return idCollation.map { plain.appending("collation", .document($0)) } ?? plain
        }
        index.set("clustered", true)
        if let seconds = options["expireAfterSeconds"] { index.set("expireAfterSeconds", seconds) }
        return index
    }
}
