import Algorithms
import CairnBSON

// Pipelines that begin with a search: `$match` with `$text`, or `$geoNear`.
//
// Where later stages need its ``Measure``, the search is wrapped in `$_internalMeasure`, and `$_internalUnmeasure`
// follows the last of them. Both travel to other nodes, so each part of a split pipeline knows what it is given.
extension StageParser {
    static let (measureName, unmeasureName) = ("$_internalMeasure", "$_internalUnmeasure")

    /// What the search gives with which the stages begin; nil when they begin otherwise.
    static func measure(of stages: [Document]) -> Measure? {
        guard let first = stages.first?.first else { return nil }
        if first.isNamed("$geoNear") { return .geoNearDistance }
        guard first.isNamed("$match"), let filter = first.value.asDocument else { return nil }
        return Measure(of: filter) == .textScore ? .textScore : nil
    }

    /// What the input of stages carries that were cut off behind a search.
    static func measureOfInput(to stages: [Document]) -> Measure? {
        stages.firstNonNil { $0[unmeasureName]?.stringValue }.flatMap(Measure.init(rawValue:))
    }

    /// The stages with those two among them; nil where nobody needs a measure.
    static func carryingMeasure(_ stages: [Document]) throws(QueryError) -> [Document]? {
        guard let measure = measure(of: stages), stages[0].count == 1 else { return nil }
        var rest = Array(stages.dropFirst())
        if let options = stages[0]["$geoNear"] { rest = try GeoNearStage(options).followers + rest }
        guard let last = rest.lastIndex(where: Measure.isAsked) else { return nil }
        // A stage that writes has to stay the last.
        let end = rest[last].contains("$merge") ? last : last + 1
        rest.insert([unmeasureName: Value(measure.rawValue)], at: end)
        return [[measureName: .document(stages[0])]] + rest
    }

    mutating func measured(_ value: Value) throws(QueryError) -> Stage {
        let stage = value.asDocument ?? Document()
        context.measure = nil
        var filter =
            if let options = stage["$geoNear"] {
                try GeoNearStage(options).filter(context)
            } else {
                try match(stage["$match"] ?? .null)
            }
        filter.carriesMeasure = true
        context.measure = filter.search?.measure
        return .match(filter)
    }

    mutating func unmeasured() throws(QueryError) -> Stage {
        context.measure = nil
        var scope = VariableScope(context)
        return .transform(try DocumentTransform(parsing: Self.removingMeasure, scope: &scope))
    }

    static let removingMeasure: Document = ["$unset": .array(BSONArray(Measure.paths.map { Value($0.string) }))]

    func match(_ value: Value) throws(QueryError) -> Filter {
        guard case .document(let document) = value else {
            throw QueryError(ErrorCode(15959), "the match filter must be an expression in an object")
        }
        let filter = try Filter(query: document, context: context)
        switch filter.search?.measure {
        case .textScore? where !isFirst:
            throw QueryError(ErrorCode(17313), "$match with $text is only allowed as the first pipeline stage")
        case .geoNearDistance?: throw FilterParser.nearOutOfPlace
        default: return filter
        }
    }
}

/// The options of `$geoNear`.
private struct GeoNearStage {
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
