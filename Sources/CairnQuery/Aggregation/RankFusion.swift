import CairnBSON

/// `$rankFusion` as ordinary stages: reciprocal rank fusion (Cormack, Clarke and Büttcher, SIGIR 2009).
///
/// Each input is a `$unionWith` of the pipeline's own collection, which ranks its results by its last order; equal ones
/// share a rank. A document's score is the sum of `weight / (60 + rank)` over the inputs that have it.
struct RankFusion {
    /// The window function `$rank` for an order of any number of fields.
    static let rankName = "$_internalRank"
    private static let rankOffset = 60
    private static let rankedStages: Set<BSONString> = ["$search", "$vectorSearch", "$geoNear", "$sort"]
    private static let selectingStages = rankedStages.union(["$match", "$skip", "$limit", "$sample"])

    private var inputs: [(name: BSONString, stages: [Document], weight: Double)] = []
    private let hasDetails: Bool

    init(_ value: Value) throws(QueryError) {
        let given = try [
            DeclaredField("input", .record([DeclaredField("pipelines", .object, isRequired: true)]), isRequired: true),
            DeclaredField("combination", .record([DeclaredField("weights", .object, isRequired: true)])),
            DeclaredField("scoreDetails", .bool),
        ].read(value, as: "$rankFusion", notObject: .failedToParse)
        hasDetails = given["scoreDetails"] == true
        let pipelines = given["input"]?.asDocument?["pipelines"]?.asDocument ?? Document()
        let weights = given["combination"]?.asDocument?["weights"]?.asDocument ?? Document()
        guard (1...Pipeline.stagesMax / 2).contains(pipelines.count) else {
            throw QueryError(.badValue, "$rankFusion takes 1 to \(Pipeline.stagesMax / 2) input pipelines")
        }
        for weight in weights where !pipelines.contains(weight.name.string) {
            throw QueryError(
                ErrorCode(weights.count > pipelines.count ? 9_460_301 : 9_967_500),
                "$rankFusion has a weight for '\(weight.name)', and no such input pipeline")
        }
        for input in pipelines {
            guard let weight = (weights[input.name] ?? 1).numericDouble, weight >= 0 else {
                throw QueryError(
                    ErrorCode(weights[input.name]?.isNumber == true ? 9_460_300 : 13118),
                    "the weight of '\(input.name)' in $rankFusion must be a number that is not negative")
            }
            inputs.append((input.name, try Self.stages(of: input), weight))
        }
    }

    private static func stages(of input: Document.Element) throws(QueryError) -> [Document] {
        guard !input.name.isEmpty, !input.name.hasPrefix("$"), !input.name.utf8.contains(UInt8(ascii: ".")) else {
            throw QueryError(
                ErrorCode(input.name.isEmpty ? 15998 : input.name.hasPrefix("$") ? 16410 : 16412),
                "'\(input.name)' is no name for an input of $rankFusion: it has to be one that a field may have")
        }
        try DeclaredField.Kind.list(.object).check(input.value, as: "$rankFusion.input.pipelines.\(input.name)")
        let stages = input.value.oneOrMany.compactMap(\.asDocument)
        // The ranks go by its `distanceField`, which has to be a path.
        for case let options? in stages.map({ $0["$geoNear"] }) { _ = try GeoNearStage(options) }
        // Stages that do not exist are left to the parser.
        let names = stages.compactMap(\.first?.name).filter { Pipeline.stageNames.contains($0.string) }
        if let other = names.first(where: { !selectingStages.contains($0) }) {
            throw QueryError(
                ErrorCode(other == "$rankFusion" ? 10_473_002 : 9_191_103),
                "the inputs of $rankFusion may only choose and order documents, which \(other) does not")
        }
        guard names.contains(where: rankedStages.contains) || names.count < stages.count else {
            throw QueryError(
                ErrorCode(stages.isEmpty ? 9_834_300 : 9_191_100),
                "the input '\(input.name)' of $rankFusion needs a $search, $vectorSearch, $geoNear or $sort")
        }
        return stages
    }

    private static func order(of stages: [Document]) -> Document {
        let last = stages.last { $0.first.map { rankedStages.contains($0.name) } == true }?.first
        let options = last?.value.asDocument ?? Document()
        switch last?.name {
        case "$search": return options["sort"]?.asDocument ?? ["score": ["$meta": "searchScore"]]
        case "$vectorSearch": return ["score": ["$meta": "vectorSearchScore"]]
        case "$geoNear": return [options["distanceField"]?.stringValue ?? "": 1]
        default: return options
        }
    }

    /// The stages that leave `{document, score, ranks}` for each document, the best first.
    func stages(over collection: String) -> [Document] {
        let unions = inputs.enumerated().map { place, input -> Document in
            let score: Value = ["$divide": [.double(input.weight), ["$add": ["$rank", Value(Self.rankOffset)]]]]
            let order = Self.order(of: input.stages).map { ("document.\($0.name)", $0.value) }
            let numbering: [Document] = [
                ["$replaceWith": ["document": "$$ROOT"]],
                ["$setWindowFields": ["sortBy": .document(Document(order)), "output": ["rank": [Self.rankName: [:]]]]],
                ["$set": ["score": score, "rank": ["input": Value(place), "value": "$rank"]]],
            ]
            let stages = BSONArray((input.stages + numbering).map(Value.document))
            return ["$unionWith": ["coll": Value(collection), "pipeline": .array(stages)]]
        }
        let sums: Value = [
            "_id": "$document._id", "document": ["$first": "$document"], "score": ["$sum": "$score"],
            "ranks": ["$push": "$rank"],
        ]
        return [["$documents": []]] + unions + [["$group": sums], ["$sort": ["score": -1, "_id": 1]]]
    }

    /// An expression for the document that is in one of those, with its ``Measure``.
    var measured: Value {
        var fields: Document = [Measure.path.string: "$score"]
        if hasDetails { fields.append(Measure.detailPath.string, details) }
        return ["$mergeObjects": ["$document", .document(fields)]]
    }

    private var details: Value {
        let each = inputs.enumerated().map { place, input -> Value in
            let (name, found): (Value, Value) = (
                ["$literal": .string(input.name)], ["$indexOfArray": ["$ranks.input", Value(place)]]
            )
            let ranked: Value = [
                "inputPipelineName": name, "rank": ["$arrayElemAt": ["$ranks.value", found]],
                "weight": .double(input.weight), "details": [],
            ]
            return ["$cond": [["$lt": [found, 0]], ["inputPipelineName": name, "rank": "NA"], ranked]]
        }
        let description =
            "the sum of weight / (\(Self.rankOffset) + rank) over the input pipelines that have the document"
        return ["value": "$score", "description": Value(description), "details": .array(BSONArray(each))]
    }
}
