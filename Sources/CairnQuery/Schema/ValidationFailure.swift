import CairnBSON

// Why a document does not pass a collection's validator, in the shape that MongoDB gives `errInfo.details`.
extension Filter {
    /// The `details` of a failed validation.
    public func failureDetails(for document: Document) -> Document {
        failureDetails(for: document, context: QueryContext())
    }

    /// They are incomplete if the run at hand has ended meanwhile.
    func failureDetails(for document: Document, context: QueryContext) -> Document {
        let reasons = FailureReasons(document: document, context: context)
        return reasons.details(ofAll: reasons.clauses(of: source)) ?? ["operatorName": "$and"]
    }
}

/// Tells for each condition of a validator whether a document satisfies it, and why not.
private struct FailureReasons {
    /// Bytes of one list of conditions at which it ends. Each of them may quote the same large value.
    private static let bytesMax = 4 << 20

    let document: Document
    let context: QueryContext

    private func mayParse(_ filter: Document) -> Bool {
        // Each condition is copied, parsed and described by itself.
        (try? WorkMeter.pass(parsing: 4 * filter.byteCount)) != nil
    }

    /// The conditions of a filter, each as a filter of its own.
    func clauses(of filter: Document) -> [Document] {
        guard mayParse(filter) else { return [] }
        return filter.flatMap { element -> [Document] in
            guard element.name.utf8.first != 0x24, let operators = element.value.asDocument,
                FilterParser.hasOperators(operators), !operators.contains("$regex")
            else { return [Document([(element.name.string, element.value)])] }
            return operators.map {
                Document([(element.name.string, .document(Document([($0.name.string, $0.value)])))])
            }
        }
    }

    private func isSatisfied(_ clause: Document) -> Bool {
        guard mayParse(clause), let filter = try? Filter(parsing: clause, context: context) else { return false }
        return (try? filter.matches(document)) ?? false
    }

    /// Of several conditions of which all have to hold.
    func details(ofAll clauses: [Document]) -> Document? {
        if clauses.count == 1 { return details(of: clauses[0]) }
        return ["operatorName": "$and", "clausesNotSatisfied": unsatisfied(clauses)]
    }

    private func unsatisfied(_ clauses: [Document]) -> Value {
        var entries: [Value] = []
        var byteCount = 0
        for (index, clause) in clauses.enumerated() where !isSatisfied(clause) {
            guard byteCount < Self.bytesMax, WorkMeter.current?.isSpent != true else { break }
            let details = details(ofAll: self.clauses(of: clause)) ?? Document()
            byteCount += details.byteCount
            try? WorkMeter.pass(details.byteCount >> 6)
            entries.append(["index": .int32(Int32(index)), "details": .document(details)])
        }
        return .array(BSONArray(entries))
    }

    private func details(of clause: Document) -> Document? {
        guard let element = clause.first else { return nil }
        let name = element.name.string
        let branches = element.value.asArray?.compactMap(\.asDocument) ?? []
        switch name {
        case "$jsonSchema":
            guard let schema = element.value.asDocument.flatMap({ try? SchemaNode(parsing: $0) }) else { return nil }
            return [
                "operatorName": "$jsonSchema",
                "schemaRulesNotSatisfied": .array(schema.violations(of: .document(document))),
            ]
        case "$and", "$or": return ["operatorName": .text(name), "clausesNotSatisfied": unsatisfied(branches)]
        case "$nor":
            let satisfied = branches.indices.filter { isSatisfied(branches[$0]) }
            return [
                "operatorName": "$nor",
                "clausesSatisfied": .array(BSONArray(satisfied.map { ["index": .int32(Int32($0)), "details": [:]] })),
            ]
        case "$expr":
            return [
                "operatorName": "$expr", "specifiedAs": .document(clause), "reason": "expression did not match",
                "expressionResult": false,
            ]
        default: return comparison(clause, name, element.value)
        }
    }

    private func comparison(_ clause: Document, _ path: String, _ operand: Value) -> Document {
        let operators = operand.asDocument.flatMap { FilterParser.hasOperators($0) ? $0 : nil }
        let name = operators?.first?.name.string ?? (operand.type == .regex ? "$regex" : "$eq")
        var builder = DocumentBuilder()
        builder.append("operatorName", .text(name))
        builder.append("specifiedAs", clause)
        let considered = try? FieldPath(lenient: path).value(in: document)
        guard let considered else {
            builder.append("reason", name == "$exists" ? "path does not exist" : "field was missing")
            return builder.finish()
        }
        let reason =
            switch name {
            case "$in": "no matching value found in array"
            case "$nin": "matching value found in array"
            case "$type": "type did not match"
            case "$exists": "path does exist"
            case "$regex": "regular expression did not match"
            case "$size": "array length was not equal to given size"
            case "$mod": "$mod did not evaluate to expected remainder"
            case "$elemMatch": "array did not satisfy the child predicate"
            case "$not": "child expression matched"
            default: "comparison failed"
            }
        builder.append("reason", .text(reason))
        builder.append("consideredValue", considered)
        if name == "$type" { builder.append("consideredType", .text(considered.type.alias)) }
        return builder.finish()
    }
}

extension SchemaNode {
    /// One entry for each rule that the value breaks.
    func violations(of value: Value) -> BSONArray {
        var entries: [Value] = []
        for rule in rules where !rule.check.holds(for: value) { entries.append(.document(rule.violation(by: value))) }
        return BSONArray(entries)
    }
}

extension SchemaNode.Rule {
    fileprivate func violation(by value: Value) -> Document {
        var builder = DocumentBuilder()
        builder.append("operatorName", keyword)
        switch check {
        case .properties(let properties):
            var broken: [Value] = []
            for (name, schema) in properties where WorkMeter.current?.isSpent != true {
                guard let inner = try? value.asDocument?.metered(name), !schema.isValid(inner) else { continue }
                var entry = DocumentBuilder()
                entry.append("propertyName", .string(name))
                if let summary = schema.summary { entry.append("description", summary) }
                entry.append("details", schema.violations(of: inner))
                broken.append(.document(entry.finish()))
            }
            builder.append("propertiesNotSatisfied", BSONArray(broken))
            return builder.finish()
        case .required(let names):
            builder.append("specifiedAs", Document([(keyword, operand)]))
            guard let fields = value.asDocument, (try? WorkMeter.pass(over: value)) != nil else { return Document() }
            let present = Set(fields.names)
            let missing = names.filter { !present.contains($0) }
            builder.append("missingProperties", BSONArray(missing.map(Value.string)))
            return builder.finish()
        case .additionalProperties:
            builder.append("specifiedAs", Document([(keyword, operand)]))
            builder.append("additionalProperties", BSONArray(check.additionalNames(of: value).map(Value.string)))
            return builder.finish()
        default: break
        }
        builder.append("specifiedAs", Document([(keyword, operand)]))
        let reason =
            switch check {
            case .types: "type did not match"
            case .oneOf: "value was not found in enum"
            case .maximum, .minimum: "comparison failed"
            case .multipleOf: "considered value is not a multiple of the specified value"
            case .maximumLength, .minimumLength: "specified string length was not satisfied"
            case .pattern: "regular expression did not match"
            case .maximumItems, .minimumItems: "array did not match specified length"
            case .uniqueItems: "found a duplicate item"
            case .items, .itemsByPosition: "At least one item did not match the sub-schema"
            case .maximumProperties, .minimumProperties: "specified number of properties was not satisfied"
            case .not: "child expression matched"
            default: "schema did not match"
            }
        builder.append("reason", reason)
        switch value {
        case .document, .array: break
        default: builder.append("consideredValue", value)
        }
        if case .types = check { builder.append("consideredType", value.type.alias) }
        return builder.finish()
    }
}
