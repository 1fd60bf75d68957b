import CairnBSON

// Stages that make groups of documents, and those that are a `$group` in disguise.
extension StageParser {
    func group(_ value: Value, _ role: GroupSpecification.Role) throws(QueryError) -> GroupSpecification {
        guard case .document(let document) = value else {
            throw QueryError(ErrorCode(15947), "a group's fields must be specified in an object")
        }
        guard var id = document["_id"] else {
            throw QueryError(ErrorCode(15955), "a group specification must include an _id")
        }
        guard document.count(where: { $0.name == "_id" }) == 1 else {
            throw QueryError(ErrorCode(15948), "a group's _id may only be specified once")
        }
        for field in id.asDocument ?? Document()
        where field.name.utf8.first != UInt8(ascii: "$") && (field.type.isNumber || field.type == .bool) {
            throw QueryError(
                ErrorCode(17390), "$group does not support inclusion-style expressions: write \"$\(field.name)\"")
        }
        // One value that is missing is null, under a name as without. Of several, a missing one is left out.
        if let only = id.asDocument?.first, id.asDocument?.count == 1, only.name.utf8.first != UInt8(ascii: "$") {
            id = .document(Document().appending(only.name.string, ["$ifNull": [only.value, .null]]))
        }
        var scope = VariableScope(context)
        let idProgram = try ExpressionProgram(parsing: id, scope: &scope)
        var accumulators: [AccumulatorSpecification] = []
        for element in document where element.name != "_id" {
            accumulators.append(
                try AccumulatorSpecification(name: element.name, parsing: element.value, scope: &scope))
        }
        return GroupSpecification(
            source: document, role: role, id: idProgram, accumulators: accumulators, takesCounted: role == .counted)
    }

    private func outputs(_ value: Value?) throws(QueryError) -> [AccumulatorSpecification] {
        var scope = VariableScope(context)
        guard case .document(let document) = value.flatMap({ $0 == [:] ? .none : $0 }) ?? ["count": ["$sum": 1]] else {
            throw QueryError(ErrorCode(40244), "The 'output' field must be an object")
        }
        var accumulators: [AccumulatorSpecification] = []
        for element in document {
            accumulators.append(
                try AccumulatorSpecification(name: element.name, parsing: element.value, scope: &scope))
        }
        return accumulators
    }

    func count(_ value: Value) throws(QueryError) -> [Pipeline.Step] {
        guard let name = value.asString?.string else {
            throw QueryError(ErrorCode(40156), "the count field must be a non-empty string")
        }
        guard !name.isEmpty else { throw QueryError(ErrorCode(40157), "the count field must be a non-empty string") }
        guard !name.hasPrefix("$") else {
            throw QueryError(ErrorCode(40158), "the count field cannot be a $-prefixed path")
        }
        guard !name.utf8.contains(0) else {
            throw QueryError(ErrorCode(40159), "the count field cannot contain a null byte")
        }
        guard !name.contains(".") else { throw QueryError(ErrorCode(40160), "the count field cannot contain '.'") }
        return try steps([
            ["$group": .document((["_id": nil] as Document).appending(name, ["$sum": 1]))],
            ["$project": ["_id": 0]],
        ])
    }

    func sortByCount(_ value: Value) throws(QueryError) -> [Pipeline.Step] {
        switch value {
        case .document(let document):
            guard document.first?.name.utf8.first == 0x24 else {
                throw QueryError(
                    ErrorCode(40147),
                    "the sortByCount field must be defined as a $-prefixed path or an expression inside an object")
            }
        case .string(let text):
            guard text.utf8.first == 0x24 else {
                throw QueryError(
                    ErrorCode(40148),
                    "the sortByCount field must be defined as a $-prefixed path or an expression inside an object")
            }
        default:
            throw QueryError(ErrorCode(40149), "the sortByCount field must be specified as a string or as an object")
        }
        return try steps([
            ["$group": ["_id": value, "count": ["$sum": 1]]], ["$sort": ["count": -1]],
        ])
    }

    func bucket(_ value: Value) throws(QueryError) -> [Pipeline.Step] {
        let document = try object(
            value, "$bucket", 40201, unknown: 40197, ["groupBy", "boundaries", "default", "output"])
        guard let groupBy = document["groupBy"], let given = document["boundaries"] else {
            throw QueryError(ErrorCode(40198), "$bucket requires 'groupBy' and 'boundaries' to be specified.")
        }
        try requireExpression(groupBy, "The $bucket 'groupBy' field", 40202)
        guard case .array(let array) = given else {
            throw QueryError(
                ErrorCode(40200), "The $bucket 'boundaries' field must be an array, not \(given.type.alias)")
        }
        let boundaries = try array.map { (value) throws(QueryError) in
            try constant(value, ErrorCode(40191), "The $bucket 'boundaries' field must be an array of constant values")
        }
        guard boundaries.count >= 2 else {
            throw QueryError(
                ErrorCode(40192),
                "The $bucket 'boundaries' field must have at least 2 values, but found \(boundaries.count) value(s).")
        }
        for (lower, upper) in zip(boundaries, boundaries.dropFirst()) {
            guard lower.type.canonicalOrder == upper.type.canonicalOrder else {
                throw QueryError(
                    ErrorCode(40193),
                    "All values in the the 'boundaries' option to $bucket must have the same type. Found conflicting types \(lower.type.alias) and \(upper.type.alias)."
                )
            }
            guard Value.compare(lower, upper, under: context.collation) < 0 else {
                throw QueryError(
                    ErrorCode(40194),
                    "The 'boundaries' option to $bucket must be sorted, but elements are not in ascending order "
                        + "(\(brief: lower) is not less than \(brief: upper))."
                )
            }
        }
        var branches: [Value] = []
        for (lower, upper) in zip(boundaries, boundaries.dropFirst()) {
            branches.append([
                "case": [
                    "$and": [["$gte": [groupBy, ["$literal": lower]]], ["$lt": [groupBy, ["$literal": upper]]]]
                ],
                "then": ["$literal": lower],
            ])
        }
        var choice: Document = ["branches": .array(BSONArray(branches))]
        if let given = document["default"] {
            let other = try constant(given, ErrorCode(40195), "The $bucket 'default' field must be a constant")
            let isOutside =
                Value.compare(other, boundaries[0], under: context.collation) < 0
                || Value.compare(other, boundaries[boundaries.count - 1], under: context.collation) >= 0
            guard isOutside else {
                throw QueryError(
                    ErrorCode(40199),
                    "The $bucket 'default' field must be less than the lowest boundary or greater than or equal to the highest boundary."
                )
            }
            choice = choice.appending("default", ["$literal": other])
        }
        var group = DocumentBuilder()
        group.append("_id", .document(["$switch": .document(choice)]))
        switch document["output"] {
        case nil: group.append("count", .document(["$sum": 1]))
        case .document(let output)?: group.append(elementsOf: output)
        default: throw QueryError(ErrorCode(40196), "The $bucket 'output' field must be an object")
        }
        return try steps([["$group": .document(group.finish())], ["$sort": ["_id": 1]]])
    }

    private func requireExpression(_ value: Value, _ what: String, _ code: Int32) throws(QueryError) {
        guard (value.asString ?? value.asDocument?.first?.name)?.utf8.first != UInt8(ascii: "$") else { return }
        throw QueryError(ErrorCode(code), "\(what) must be a $-prefixed path or an expression, not \(brief: value)")
    }

    /// The value of an expression that depends on no document.
    private func constant(_ value: Value, _ code: ErrorCode, _ message: String) throws(QueryError) -> Value {
        var scope = VariableScope(context)
        guard let constant = try ExpressionProgram(parsing: value, scope: &scope).constant else {
            throw QueryError(code, "\(message), but found: \(brief: value)")
        }
        return constant ?? .null
    }

    func bucketAuto(_ value: Value) throws(QueryError) -> BucketAutoSpecification {
        let document = try object(
            value, "$bucketAuto", 40240, unknown: 40245, ["groupBy", "buckets", "output", "granularity"])
        var granularity: Granularity?
        if let value = document["granularity"] {
            guard let name = value.asString?.string else {
                throw QueryError(
                    ErrorCode(40261),
                    "The $bucketAuto 'granularity' field must be a string, but found type: \(value.type.alias).")
            }
            granularity = try Granularity(name)
        }
        guard let groupBy = document["groupBy"], let buckets = document["buckets"] else {
            throw QueryError(ErrorCode(40246), "$bucketAuto requires 'groupBy' and 'buckets' to be specified")
        }
        try requireExpression(groupBy, "The $bucketAuto 'groupBy' field", 40239)
        let count = try ExpressionOperators.small(
            buckets, "The $bucketAuto 'buckets' field", notNumber: 40241, tooLarge: 40242)
        guard count > 0 else { throw QueryError(ErrorCode(40243), "The $bucketAuto 'buckets' field must be positive") }
        var scope = VariableScope(context)
        return BucketAutoSpecification(
            groupBy: try ExpressionProgram(parsing: groupBy, scope: &scope), buckets: count,
            accumulators: try outputs(document["output"]), granularity: granularity)
    }
}
