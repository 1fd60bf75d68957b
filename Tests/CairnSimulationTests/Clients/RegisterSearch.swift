import CairnBSON

/// A way to read a register by an index of words, places or vectors. The linearizability checker then judges those
/// indexes: an entry that is lost hides a register, and one that is left behind fails the read and `validate`.
enum RegisterSearch: CaseIterable {
    case text, near, within, vector, ranked

    static let indexes: [Document] = {
        let collection = Value.text(Workload.registers)
        let vector: Value = ["type": "vector", "path": "vector", "numDimensions": 2, "similarity": "euclidean"]
        let vectors: Value = ["fields": [vector, ["type": "filter", "path": "key"]]]
        let stored: Value = [["key": ["words": "text"], "name": "words"], ["key": ["at": "2dsphere"], "name": "at"]]
        let searched: Value = [
            ["name": "vectors", "type": "vectorSearch", "definition": vectors],
            ["definition": ["mappings": ["dynamic": true]]],
        ]
        return [
            ["createIndexes": collection, "indexes": stored], ["createSearchIndexes": collection, "indexes": searched],
        ]
    }()

    /// Each value has other entries in every index, and none of them is near another key's.
    static func fields(of key: Int, holding value: Int) -> Document {
        let pair: Value = [.double(10 * Double(key)), .double(Double(value % 100) / 1_000)]
        return ["key": .int64(Int64(key)), "words": .text("key\(key) value\(value)"), "at": pair, "vector": pair]
    }

    func command(finding key: Int) -> Document {
        let (word, pair): (Value, Value) = (.text("key\(key)"), [.double(10 * Double(key)), 0.0])
        let stage: Value =
            switch self {
            case .text: ["$match": ["$text": ["$search": word]]]
            case .near:
                ["$geoNear": ["near": pair, "spherical": true, "maxDistance": 0.01, "distanceField": "distance"]]
            case .within: ["$match": ["at": ["$geoWithin": ["$centerSphere": [pair, 0.01]]]]]
            case .vector:
                [
                    "$vectorSearch": [
                        "index": "vectors", "path": "vector", "queryVector": pair, "limit": 1, "numCandidates": 4,
                        "filter": ["key": .int64(Int64(key))],
                    ]
                ]
            case .ranked: ["$search": ["text": ["query": word, "path": "words"]]]
            }
        return ["aggregate": .text(Workload.registers), "pipeline": [stage], "cursor": [:]]
    }
}
