import CairnBSON

/// A stage that ``Pipeline/split()`` makes, never a client: of documents that are equal byte for byte, one, and how many there were.
/// It stands where the documents are, and again where those of several places meet.
///
/// Of the documents that a join and a `$group` behind it look at no more than a few fields are left, and there are few different
/// ones among many. Each of these is sent, joined and evaluated once, and accumulated as often as it came (Yan and Larson, *Eager
/// Aggregation and Lazy Aggregation*, VLDB 1995).
enum EqualDocuments {
    static let stageName = "$_internalCountEqual"
    /// The field that says how many there were, where it was more than one.
    static let countField: BSONString = "$_internalCount"

    /// The number of documents that one stands for, as ``EqualDocumentsRunner`` writes it, whatever a stranger has sent.
    static func count(of document: Document) -> Int {
        min(max(document[countField]?.intExactly ?? 1, 1), Int(Int32.max))
    }
}

/// Gives out what has gathered whenever that is much, so that it holds little. Where there is nothing to gain it stops gathering.
final class EqualDocumentsRunner: StageRunner {
    private static let documentsMax = 1_000
    private static let bytesMax = 256 << 10

    private let upstream: StageRunner
    /// The documents of the collection, where nothing stands between them and this stage.
    private let input: InputRunner?
    /// The fields that are looked at, when the stage before this one does no more than to leave these.
    private let names: [BSONString]?
    private var gathering: Gathering
    /// The next to be given out; nil while it gathers.
    private var position: Int?
    private var isGathering = true
    private var isFinished = false

    init(_ upstream: StageRunner) {
        // Among many documents there are few different ones: no more than these are made.
        if let transform = upstream as? TransformRunner, let names = transform.keptNames {
            self.upstream = transform.upstream
            self.names = names
        } else {
            self.upstream = upstream
            names = nil
        }
        input = self.upstream as? InputRunner
        gathering = Gathering(names: names)
    }

    override func poll() throws(QueryError) -> PipelinePoll {
        while true {
            if let document = nextGathered() { return .document(document) }
            if isFinished { return .finished }
            if isGathering, let documents = try input?.takeAll() {
                try gathering.take(documents)
                if isFull { position = 0 }
                continue
            }
            let polled = try upstream.poll()
            switch polled {
            case .document(let document):
                guard isGathering else { return names.map { .document(document.keeping($0)) } ?? polled }
                try WorkMeter.count(bytes: document.byteCount)
                gathering.take(document)
                if isFull { position = 0 }
            case .finished:
                isFinished = true
                position = 0
            default: return polled
            }
        }
    }

    private var isFull: Bool { gathering.documents.count >= Self.documentsMax || gathering.bytes >= Self.bytesMax }

    private func nextGathered() -> Document? {
        guard let position else { return nil }
        guard position < gathering.documents.count else {
            isGathering = gathering.isWorthIt
            gathering.removeAll()
            self.position = nil
            return nil
        }
        self.position = position + 1
        let (document, count) = gathering.documents[position]
        guard count > 1 else { return document }
        var builder = DocumentBuilder(document, extraCapacity: 32)
        builder.append(EqualDocuments.countField, .int32(Int32(clamping: count)))
        return builder.finish()
    }
}

/// The different ones among some documents, and how many there were of each.
private struct Gathering {
    /// The fields that are looked at; nil for all.
    let names: [BSONString]?
    private(set) var documents: [(document: Document, count: Int)] = []
    private(set) var bytes = 0
    private var places: [Elements: Int] = [:]
    private var elements = Elements()
    /// The place that was found last for each mark of some elements; -1 for none. Most documents are found so, without being hashed.
    private var recent = [Int](repeating: -1, count: 256)
    /// How many documents these were made of.
    private var taken = 0

    init(names: [BSONString]?) { self.names = names }

    /// Whether they are half as many as there were, or less.
    var isWorthIt: Bool { documents.count * 2 <= taken }

    mutating func removeAll() {
        places.removeAll(keepingCapacity: true)
        for mark in recent.indices { recent[mark] = -1 }
        documents.removeAll(keepingCapacity: true)
        bytes = 0
        taken = 0
    }

    mutating func take(_ documents: ArraySlice<Document>) throws(QueryError) {
        let documents = documents.span
        for place in documents.indices {
            try WorkMeter.count(bytes: documents[place].byteCount)
            take(documents[place])
        }
    }

    mutating func take(_ document: Document) {
        elements.bytes.removeAll(keepingCapacity: true)
        var count = 1
        if let names {
            document.copyElements(names, to: &elements.bytes)
        } else {
            count = EqualDocuments.count(of: document)
            elements.bytes += (count > 1 ? document.removing(EqualDocuments.countField.string) : document).elementBytes
        }
        taken += 1
        let mark = elements.mark
        let candidate = recent[mark]
        if candidate >= 0, documents[candidate].document.hasElements(elements.bytes) {
            documents[candidate].count += count
        } else if let place = places[elements] {
            recent[mark] = place
            documents[place].count += count
        } else {
            recent[mark] = documents.count
            places[elements] = documents.count
            var builder = DocumentBuilder(capacity: elements.bytes.count + 32)
            builder.append(rawElements: elements.bytes[...])
            let document = builder.finish()
            documents.append((document, count))
            bytes += document.byteCount
        }
    }
}

/// What a document is made of, as a key.
private struct Elements: Hashable {
    var bytes: [UInt8] = []

    /// A number below 256 that their last eight bytes make.
    var mark: Int {
        var number: UInt64 = 0
        var place = max(0, bytes.count &- 8)
        while place < bytes.count {
            number = number << 8 | UInt64(bytes[place])
            place &+= 1
        }
        return Int((number &* 0x9E37_79B9_7F4A_7C15) >> 56)
    }

    func hash(into hasher: inout Hasher) {
        unsafe bytes.withUnsafeBytes { unsafe hasher.combine(bytes: $0) }
    }
}

extension Pipeline {
    /// The pipeline with equal documents counted in front of a `$lookup`, for who runs the whole of it.
    ///
    /// - Returns: nil where that is not less work.
    public func countingEqual() throws(QueryError) -> Pipeline? {
        let index = steps.firstIndex { step in
            switch step.stage {
            case .match, .transform, .unwind, .redact: false
            default: true
            }
        }
        guard let index, case .lookup = steps[index].stage, let (place, counting) = counting(from: index) else {
            return nil
        }
        let added = try Pipeline(parsing: counting, context: context, allowsInternal: true).steps
        var steps = steps
        steps[place] = steps[place].countingEqual
        steps.insert(contentsOf: added, at: index)
        return Pipeline(steps: steps, context: context)
    }

    /// The pipeline for who knows how many documents there are, and feeds it ``documents(standingFor:)``.
    ///
    /// Nil unless it begins with a `$group` that looks at none of them.
    public var takingCount: Pipeline? {
        guard case .group(var group)? = steps.first?.stage, group.role == .whole || group.role == .partial,
            group.isOrderless, neededPaths?.isEmpty == true
        else { return nil }
        group.takesCounted = true
        var steps = steps
        steps[0] = Step(source: steps[0].source, stage: .group(group))
        return Pipeline(steps: steps, context: context)
    }

    public static func documents(standingFor count: Int) -> [Document] {
        stride(from: count, to: 0, by: -Int(Int32.max)).map {
            Document([(EqualDocuments.countField.string, .int32(Int32(clamping: $0)))])
        }
    }

    /// A pipeline from a `$lookup` on as two: what makes less of the documents that are joined, and what is left to do with them.
    ///
    /// - Returns: nil where that is not less work.
    func splitCountingEqual(from index: Int) -> (shard: [Document], merge: [Document])? {
        guard let (place, counting) = counting(from: index) else { return nil }
        var rest = steps[index...]
        rest[place] = rest[place].countingEqual
        return (counting, [counting[1]] + rest.map(\.source))
    }

    /// The place of the `$group` that takes one document for several, and the stages that are to stand in front of the `$lookup`.
    ///
    /// - Returns: nil unless it is the same to a `$group` whether it takes one document often or as many that are equal.
    private func counting(from index: Int) -> (group: Int, stages: [Document])? {
        // What is equal under a collation is not the same.
        guard context.collation == nil else { return nil }
        guard let needs = FieldNeeds.of(steps[index...]), !needs.names.contains("_id") else { return nil }
        for place in index..<steps.count {
            switch steps[place].stage {
            // What a sub-pipeline gives may depend on chance.
            case .lookup(let lookup) where lookup.inner == nil: continue
            case .unwind: continue
            case .group(let group) where group.role == .whole && group.isOrderless:
                return (place, [needs.projection(withID: false), [EqualDocuments.stageName: [:]]])
            default: return nil
            }
        }
        return nil
    }
}

extension Pipeline.Step {
    /// A `$group` as one that takes documents which may stand for several.
    fileprivate var countingEqual: Pipeline.Step {
        guard case .group(let group) = stage else { return self }
        return Pipeline.Step(
            source: ["$_internalGroupCounted": .document(group.source)],
            stage: .group(
                GroupSpecification(
                    source: group.source, role: .counted, id: group.id, accumulators: group.accumulators,
                    takesCounted: true)))
    }
}
