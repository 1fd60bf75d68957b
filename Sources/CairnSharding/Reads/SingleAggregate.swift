import CairnBSON
import CairnQuery

// Pipelines over a collection that one group has whole. The group parses what it is sent, and refuses what is wrong
// with it, so the router looks no further than at which stages there are.
extension Router {
    /// As ``begin(_:completion:)``, for `aggregate`.
    func beginAggregate(
        _ command: ClientCommand, _ cancellation: Cancellation?, _ completion: @escaping (SingleOutcome) -> Void
    ) -> Bool {
        guard command.sequences.isEmpty, command.body.byteCount <= options.argumentBytesAtOnce,
            let plain = PlainPipeline(command.body),
            let (namespace, descriptor) = collection(plain.collection, ofSimple: command),
            let owner = descriptor.soleOwner,
            plain.joined.allSatisfy({ command.mayReach(Namespace(trusted: command.database, $0)) }),
            let joined = joinedDescriptors(plain.joined, command.database),
            joined.allSatisfy({ $0.groups == descriptor.groups })
        else { return false }
        let arguments = AggregateArguments(stages: plain.stages, batchSize: plain.batchSize)
        let body = arguments.groupBody(plain.stages, isWhole: true, joining: joined)
        startRead(
            command, Question(.aggregate, to: owner, of: descriptor, body: body), namespace, cancellation, completion)
        return true
    }
}

/// A pipeline that asks nothing of a router.
private struct PlainPipeline {
    var collection = ""
    var stages: [Document] = []
    /// The collections that it joins with.
    var joined: Set<String> = []
    var batchSize: Int64?

    /// Stages that need nothing but the documents that come to them.
    private static let selfContained: Set<String> = [
        "$match", "$project", "$addFields", "$set", "$unset", "$group", "$sort", "$limit", "$skip", "$unwind", "$count",
        "$sortByCount", "$replaceRoot", "$replaceWith", "$bucket", "$bucketAuto", "$redact", "$sample",
    ]

    /// Nil when there is another stage or option, or one with a value that a client does not usually send.
    init?(_ body: Document) {
        var hasCursor = false
        for element in body {
            switch element.name {
            case "aggregate":
                guard case .string(let name) = element.value else { return nil }
                collection = name.string
            case "pipeline":
                guard case .array(let array) = element.value else { return nil }
                for stage in array { guard take(stage) else { return nil } }
            case "cursor":
                guard case .document(let options) = element.value, options.count <= 1 else { return nil }
                hasCursor = true
                guard let only = options.first else { continue }
                guard only.name == "batchSize", let size = only.value.int64Exactly, size > 0 else { return nil }
                batchSize = size
            case "$db", "lsid", "$clusterTime": continue
            default: return nil
            }
        }
        if collection.isEmpty || !hasCursor { return nil }
    }

    private mutating func take(_ value: Value) -> Bool {
        guard case .document(let stage) = value, stage.count == 1, let element = stage.first else { return false }
        let name = element.name.string
        if name == "$lookup" {
            guard case .document(let lookup) = element.value, let from = Self.collection(ofPlain: lookup) else {
                return false
            }
            joined.insert(from)
        } else if !Self.selfContained.contains(name) {
            return false
        }
        stages.append(stage)
        return true
    }

    /// The collection that a `$lookup` of equal fields is about.
    private static func collection(ofPlain lookup: Document) -> String? {
        var from: String?
        for element in lookup {
            switch element.name {
            case "from": from = element.value.asString?.string
            case "localField", "foreignField", "as": continue
            default: return nil
            }
        }
        return lookup.count == 4 ? from : nil
    }
}
