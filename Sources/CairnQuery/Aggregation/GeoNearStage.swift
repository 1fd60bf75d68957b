import CairnBSON

/// The options of `$geoNear`.
struct GeoNearStage {
    private let options: Document

    private static let types: [BSONString: (type: BSONType, code: ErrorCode)] = [
        "distanceField": (.string, ErrorCode(16606)), "includeLocs": (.string, ErrorCode(16607)),
        "key": (.string, .typeMismatch), "query": (.document, .typeMismatch),
    ]

    init(_ value: Value) throws(QueryError) {
        guard let options = value.asDocument else {
            throw QueryError(ErrorCode(10065), "invalid parameter: expected an object ($geoNear)")
        }
        for element in options {
            switch element.name {
            case "near", "spherical", "minDistance", "maxDistance", "distanceMultiplier", "uniqueDocs": break
            case "num", "limit":
                throw QueryError(
                    ErrorCode(element.name == "num" ? 50857 : 50858),
                    "$geoNear no longer supports the '\(element.name)' parameter. Use a $limit stage instead.")
            case let name:
                guard let (type, code) = Self.types[name] else {
                    throw QueryError(.badValue, "Unknown argument to $geoNear: \(name)")
                }
                guard element.type == type else {
                    throw QueryError(code, "'\(name)' of $geoNear must be a \(type.alias)")
                }
            }
        }
        for (name, code) in [("near", 5_860_400 as Int32), ("distanceField", 25278)] where !options.contains(name) {
            throw QueryError(ErrorCode(code), "$geoNear requires a '\(name)' argument")
        }
        // They become names of fields in other stages.
        for case let path? in [options["distanceField"]?.stringValue, options["includeLocs"]?.stringValue] {
            _ = try ExpressionParser.fieldPath(path)
        }
        self.options = options
    }

    /// The stages that do the rest of its work. The sort is the index's in each group, and tells a router how to merge.
    var followers: [Document] {
        get throws(QueryError) {
            var distance: Value = ["$meta": "geoNearDistance"]
            if let factor = try Self.distance(options["distanceMultiplier"], "distanceMultiplier") {
                distance = ["$multiply": [distance, .double(factor)]]
            }
            let fields: [(String, Value)] = [("distanceField", distance), ("includeLocs", ["$meta": "geoNearPoint"])]
            return [["$sort": .document(SortSpecification.byDistance.source)]]
                + fields.compactMap { option, value in options[option]?.stringValue.map { ["$set": [$0: value]] } }
        }
    }

    func filter(_ context: QueryContext) throws(QueryError) -> Filter {
        func constant(_ name: String) throws(QueryError) -> Value? {
            guard let given = options[name] else { return nil }
            var scope = VariableScope(context)
            guard let value = try ExpressionProgram(parsing: given, scope: &scope).constant else {
                throw QueryError(ErrorCode(5_860_402), "$geoNear requires a constant \(name) argument")
            }
            return value ?? .null
        }
        // A `$lookup` checks its pipeline before its variables have values.
        let isChecked = !context.localVariables.isEmpty
        let point = isChecked ? [0, 0] : try constant("near") ?? .null
        guard point.container != nil else {
            throw QueryError(
                ErrorCode(5_860_401), "$geoNear requires near argument to be a GeoJSON object or a legacy point(array)")
        }
        let near = try NearQuery(
            path: path(among: context.indexKeys), point: point, isSpherical: options["spherical"]?.isTruthy ?? false,
            least: isChecked ? nil : Self.distance(constant("minDistance"), "minDistance"),
            most: isChecked ? nil : Self.distance(constant("maxDistance"), "maxDistance"))
        return try Filter(query: options["query"]?.asDocument ?? Document(), near: near, context: context)
    }

    private static func distance(_ value: Value?, _ name: String) throws(QueryError) -> Double? {
        guard let value else { return nil }
        guard let number = value.numericDouble else { throw QueryError(.typeMismatch, "\(name) must be a number") }
        guard number >= 0 else { throw QueryError(.badValue, "\(name) must be nonnegative") }
        return number
    }

    /// The field that is named, else that of the one `2d` index, else that of the one `2dsphere` index.
    private func path(among indexKeys: [Document]) throws(QueryError) -> FieldPath? {
        if let key = options["key"]?.stringValue {
            guard !key.isEmpty else {
                throw QueryError(.badValue, "$geoNear parameter 'key' cannot be the empty string")
            }
            return try FieldPath(key)
        }
        for kind: Value in ["2d", "2dsphere"] {
            let names = Set(indexKeys.compactMap { key in key.first { $0.value == kind }?.name })
            guard names.count <= 1 else {
                throw QueryError(.indexNotFound, "There is more than one \(kind) index; give $geoNear a 'key'")
            }
            if let name = names.first { return FieldPath(unchecked: name.string) }
        }
        return nil
    }
}
