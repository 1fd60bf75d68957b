import CairnBSON

// `$densify` and `$fill`: documents and values where a sequence has gaps.
extension StageParser {
    func densify(_ value: Value) throws(QueryError) -> DensifySpecification {
        let rangeFields = [
            DeclaredField("step", .number, isRequired: true), DeclaredField("bounds", isRequired: true),
            DeclaredField("unit", .string),
        ]
        let document = try [
            DeclaredField("field", .string, isRequired: true), DeclaredField("partitionByFields", .list(.string)),
            DeclaredField("range", .object, isRequired: true),
        ].read(value, as: "$densify", notObject: .failedToParse)
        let range = try rangeFields.read(document["range"] ?? .null, as: "$densify.range")
        let field = try ExpressionParser.fieldPath(document["field"]?.stringValue ?? "")
        let partitionBy = try paths(document["partitionByFields"])
        guard !partitionBy.contains(where: field.overlaps) else {
            throw QueryError(
                ErrorCode(8_993_000), "BSON field '$densify.partitionByFields' contains the field that is densified")
        }
        let unit = try range["unit"].map { (value) throws(QueryError) in try DateUnit(value, "$densify") }
        let step = range["step"] ?? 0
        guard Value.compare(step, 0) > 0 else {
            throw QueryError(
                ErrorCode(5_733_401),
                "the step parameter in a range statement must be a strictly positive numeric value")
        }
        guard unit == nil || step.int64Exactly != nil else {
            throw QueryError(
                ErrorCode(6_586_400),
                "The step parameter in a range statement must be a whole number when densifying a date range")
        }
        return DensifySpecification(
            field: field, partitionBy: partitionBy, step: step, unit: unit,
            bounds: try densifyBounds(range["bounds"] ?? .null, unit, isPartitioned: !partitionBy.isEmpty))
    }

    private func densifyBounds(
        _ value: Value, _ unit: DateUnit?, isPartitioned: Bool
    ) throws(QueryError) -> DensifySpecification.Bounds {
        let shape = QueryError(
            ErrorCode(5_733_402),
            "the bounds in a range statement must be the string 'full', 'partition', or an ascending array of two numbers or "
                + "two dates")
        switch value {
        case "full": return .full
        case "partition":
            guard isPartitioned else {
                throw QueryError(
                    ErrorCode(5_733_408),
                    "one may not specify the bounds as 'partition' without specifying a non-empty array of "
                        + "partitionByFields. You may have meant to specify 'full' bounds.")
            }
            return .partition
        case .array(let array):
            guard array.count == 2, let lower = array[0], let upper = array[1] else {
                throw QueryError(
                    ErrorCode(5_733_403), "a bounding array in a range statement must have exactly two elements")
            }
            switch (lower, upper) {
            case (.date, .date):
                guard unit != nil else {
                    throw QueryError(
                        ErrorCode(5_733_501), "a bounding array of dates in a range statement needs a unit")
                }
            default:
                guard lower.isNumber, upper.isNumber else { throw shape }
                guard unit == nil else {
                    throw QueryError(
                        ErrorCode(5_733_409), "numeric bounds may not have unit parameter")
                }
            }
            guard Value.compare(lower, upper) <= 0 else { throw shape }
            return .explicit(lower, upper)
        default: throw shape
        }
    }

    /// `$fill` is `$setWindowFields` for the fields that are filled from their neighbours, and `$addFields` for those that
    /// get a value.
    func fill(_ value: Value) throws(QueryError) -> [Pipeline.Step] {
        let document = try [
            DeclaredField("partitionBy"), DeclaredField("partitionByFields", .list(.string)),
            DeclaredField("sortBy", .object), DeclaredField("output", .object, isRequired: true),
        ].read(value, as: "$fill", notObject: .failedToParse)
        let output = document["output"]?.asDocument ?? Document()
        guard !output.isEmpty else {
            throw QueryError(ErrorCode(6_050_203), "'output' of $fill must have at least one field")
        }
        var windows = DocumentBuilder()
        var values = DocumentBuilder()
        var isLinear = false
        for element in output {
            guard case .document(let filling) = element.value, filling.count == 1, let how = filling.first else {
                throw QueryError(
                    ErrorCode(6_050_200), "Each fill output specification must be an object with exactly one field")
            }
            switch (how.name.string, how.value) {
            case ("value", let given):
                values.append(
                    element.name, .document(["$ifNull": [.text("$" + element.name.string), given]]))
            case ("method", "locf"):
                windows.append(element.name, .document(["$locf": .text("$" + element.name.string)]))
            case ("method", "linear"):
                isLinear = true
                windows.append(element.name, .document(["$linearFill": .text("$" + element.name.string)]))
            case ("method", _):
                throw QueryError(ErrorCode(6_050_202), "Method must be either locf or linear")
            default:
                throw QueryError(
                    ErrorCode(6_050_201), "Each fill output specification must have a 'value' or a 'method'")
            }
        }
        var stages: [Document] = []
        if !windows.isEmpty {
            guard document["sortBy"] != nil || !isLinear else {
                throw QueryError(ErrorCode(605_001), "$fill with 'linear' requires a 'sortBy'")
            }
            var window = DocumentBuilder()
            if let partition = try fillPartition(document) { window.append("partitionBy", partition) }
            if let sortBy = document["sortBy"] { window.append("sortBy", sortBy) }
            window.append("output", windows.finish())
            stages.append(["$setWindowFields": .document(window.finish())])
        } else {
            _ = try fillPartition(document)
        }
        if !values.isEmpty { stages.append(["$addFields": .document(values.finish())]) }
        return try steps(stages)
    }

    private func fillPartition(_ document: Document) throws(QueryError) -> Value? {
        guard let fields = document["partitionByFields"] else { return document["partitionBy"] }
        guard document["partitionBy"] == nil else {
            throw QueryError(
                ErrorCode(6_050_204), "Maximum one of 'partitionBy' and 'partitionByFields can be specified in '$fill'")
        }
        // In a document, since an array cannot be what partitions. So a missing field is not null.
        let parts = try paths(fields).enumerated().map { ("\($0.offset)", Value.text("$" + $0.element.string)) }
        guard !parts.isEmpty else { return nil }
        return .document(Document(parts))
    }

    private func paths(_ names: Value?) throws(QueryError) -> [FieldPath] {
        try (names?.asArray ?? []).map { (name) throws(QueryError) in
            try ExpressionParser.fieldPath(name.stringValue ?? "")
        }
    }
}
