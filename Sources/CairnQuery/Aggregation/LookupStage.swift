import CairnBSON

/// A compiled `$lookup`, in any of its forms.
struct LookupSpecification: Sendable {
    let collection: String?
    let output: FieldPath
    /// Equality of a local and a foreign field, when given.
    let fields: (local: FieldPath, foreign: FieldPath)?
    /// An equality of a local and a foreign field that the correlated part begins by asking for. What does not satisfy it need not be looked
    /// at.
    let implied: (local: FieldPath, foreign: FieldPath)?
    /// The `let` variables, evaluated on the local document.
    let variables: [(name: String, value: ExpressionProgram)]
    /// The beginning of the sub-pipeline that does not depend on the local document: it runs once, at the collection.
    let common: [Document]
    /// The rest of it, which runs here for each local document. Parsed anew with the variables' values.
    let correlated: [Document]
    /// A parse of the rest, to know what it needs.
    let inner: Pipeline?
    /// Whether the sub-pipeline needs a further collection, in either part.
    let hasNestedJoins: Bool
    /// Whether the sub-pipeline begins with a search, and differs between local documents: each then asks for its own.
    let isSearch: Bool

    /// The fields by which the matches of some documents can be asked for; nil where the common part is needed whole.
    var key: (local: FieldPath, foreign: FieldPath)? {
        collection != nil && common.allSatisfy { $0.first?.name == "$match" } ? fields ?? implied : nil
    }

    var foreignCollections: Set<BSONString> {
        (inner?.foreignCollections ?? []).union(collection.map { [BSONString($0)] } ?? [])
    }
}

/// `$lookup`: a join with another collection.
///
/// With an equality of fields it asks for the matches of a batch of documents at once: a batched index nested loop.
/// Where no index answers that, it reads the other side once for a hash join, as it does without an equality. A
/// sub-pipeline runs over each document's matches.
///
/// Only what belongs to one document has to fit into memory. Where the matches of several are too much it asks for
/// those of fewer, and where the common part is, for each document's own. A `$unwind` behind it takes matches as they
/// come, however many there are.
final class LookupRunner: StageRunner {
    private static let batchMax = 512
    private static let batchBytesMax = 16 << 20
    /// What the matches of several documents may come to.
    private static let sharedBytesMax = 32 << 20

    private let specification: LookupSpecification
    private let upstream: StageRunner
    private let context: QueryContext
    private var batch: [Document] = []
    private var batchBytes = 0
    private var batchEnd = false
    private var position = 0
    /// How many documents of the batch have their matches at hand.
    private var fetchedEnd = 0
    /// For how many it asks at once.
    private var width = LookupRunner.batchMax
    private var request: ForeignRequest?
    /// The foreign documents at hand, and where each value of the foreign field occurs in them.
    private var foreign: [Document] = []
    private var places: [Value: [Int]] = [:]
    private var foreignBytes = 0
    /// The values whose documents were asked for, when the foreign side is asked for each batch, with the number of the request.
    private var asked: [Value: Int] = [:]
    private var requestCount = 0
    /// Whether a local document has asked for several values. Its matches are in the order in which one answer has them.
    private var hasLocalArrays = false
    /// Whether answers came that may be in another order.
    private var isByValue = false
    /// Whether the common part is too much to have at hand, so that each document asks for its own.
    private var asksForEach: Bool
    /// Whether the foreign side is asked for each batch, rather than once.
    private var asksByBatch: Bool
    /// Whether a batch's matches took a scan, and whether the whole side has proved too large for a hash join.
    private var (batchesTakeScans, isWholeTooLarge) = (false, false)
    /// The correlated part, where no variable makes it differ between documents.
    private var parsed: Pipeline?
    /// The sub-pipeline that runs for the current document.
    private var executor: PipelineExecutor?
    private var executorKey: [Value] = []
    private var collected: [Document] = []
    private var collectedBytes = 0
    /// Answers for values of the variables that came before.
    private var answers: [[Value]: [Document]] = [:]
    private var answerBytes = 0
    private let share: MemoryShare
    /// The `$unwind` behind it, whose work it does.
    private var unwind: UnwindSpecification?
    private var unwinding: Unwinding?
    /// What was at hand when it last had to rest.
    private var laidDownBatch: LaidDownDocuments?
    private var laidDownForeign: LaidDownDocuments?

    /// A document on its way through the `$unwind`.
    private struct Unwinding {
        let document: Document
        /// Some of its matches, and the next of them.
        var matches: [Document]
        var position = 0
        /// The number of that one among all.
        var index: Int64 = 0
        /// Where those come from that follow.
        var request: ForeignRequest?
        var laidDown: LaidDownDocuments?
    }

    init(_ specification: LookupSpecification, _ upstream: StageRunner, _ context: QueryContext) {
        self.specification = specification
        self.upstream = upstream
        self.context = context
        (asksByBatch, asksForEach) = (specification.key != nil && !specification.isSearch, specification.isSearch)
        share = MemoryShare(context.memory)
    }

    /// Takes over the work of the stage behind it, if that takes the array apart which this one would make.
    ///
    /// - Returns: whether it does.
    func absorb(_ unwind: UnwindSpecification) -> Bool {
        guard self.unwind == nil, specification.output.components.count == 1, unwind.path == specification.output else {
            return false
        }
        self.unwind = unwind
        return true
    }

    override func poll() throws(QueryError) -> PipelinePoll {
        if laidDownBatch != nil || laidDownForeign != nil { try wake() }
        while true {
            if let next = try nextUnwound() { return next }
            if position < batch.count {
                if position >= fetchedEnd, let waiting = try fetch() { return waiting }
                let document = batch[position]
                switch try matches(of: document) {
                case .waits(let waiting): return waiting
                case .follow(let request):
                    position += 1
                    unwinding = Unwinding(document: document, matches: [], request: request)
                case .found(let matches):
                    position += 1
                    guard let unwind else { return .document(try joined(document, matches)) }
                    if matches.isEmpty {
                        guard unwind.preservesEmpty else { continue }
                        return .document(unwind.finished(document.setting(unwind.path, to: nil), index: .null))
                    }
                    unwinding = Unwinding(document: document, matches: matches)
                }
                continue
            }
            if batchEnd { return .finished }
            if let waiting = try fillBatch() { return waiting }
        }
    }

    /// What the `$unwind` makes next of the document at hand; nil when it is done with it.
    private func nextUnwound() throws(QueryError) -> PipelinePoll? {
        guard let unwind else { return nil }
        while unwinding != nil {
            if unwinding!.position < unwinding!.matches.count {
                let (document, match) = (unwinding!.document, unwinding!.matches[unwinding!.position])
                let index = unwinding!.index
                unwinding!.position += 1
                unwinding!.index += 1
                return .document(
                    unwind.finished(document.setting(unwind.path, to: .document(match)), index: .int64(index)))
            }
            if let laidDown = unwinding!.laidDown {
                unwinding!.matches = try laidDown.takePiece()
                unwinding!.position = 0
                if unwinding!.matches.isEmpty { unwinding!.laidDown = nil }
            } else if let request = unwinding!.request {
                if let piece = request.takePiece() {
                    unwinding!.matches = piece
                    unwinding!.position = 0
                } else {
                    guard request.isComplete else { return .needsForeign(request) }
                    unwinding!.request = nil
                }
            } else {
                let (document, count) = (unwinding!.document, unwinding!.index)
                unwinding = nil
                guard count == 0, unwind.preservesEmpty else { return nil }
                return .document(unwind.finished(document.setting(unwind.path, to: nil), index: .null))
            }
        }
        return nil
    }

    private var partial: [Document] = []

    /// Nil when there is a batch (or the end); else what to wait for.
    private func fillBatch() throws(QueryError) -> PipelinePoll? {
        if partial.isEmpty {
            batch = []
            batchBytes = 0
            position = 0
            if asksByBatch { fetchedEnd = 0 }
        }
        while partial.count < Self.batchMax, batchBytes < Self.batchBytesMax {
            let polled = try upstream.poll()
            switch polled {
            case .document(let document):
                partial.append(document)
                batchBytes += document.byteCount
            case .finished:
                batchEnd = true
                batch = partial
                partial = []
                return batch.isEmpty ? .finished : nil
            default: return polled
            }
        }
        batch = partial
        partial = []
        return nil
    }

    // MARK: The foreign side

    /// Gets the foreign documents of some of the batch, or all at once; nil when they are there.
    private func fetch() throws(QueryError) -> PipelinePoll? {
        guard let collection = specification.collection, !asksForEach else {
            // A sub-pipeline that starts with $documents reads no collection.
            fetchedEnd = .max
            return nil
        }
        while true {
            if request == nil {
                if asksByBatch, batchesTakeScans, !isWholeTooLarge {
                    forgetForeign()
                    asksByBatch = false
                }
                guard let made = try makeRequest(to: collection) else {
                    fetchedEnd = position + width
                    return nil
                }
                request = made
            }
            guard let request, let documents = request.result else { return .needsForeign(self.request!) }
            self.request = nil
            batchesTakeScans = batchesTakeScans || request.wasScan
            if request.isComplete, try take(documents) {
                fetchedEnd = asksByBatch ? position + width : .max
                width = min(width * 2, Self.batchMax)
                return nil
            }
            // It was too much.
            forgetForeign()
            if !asksByBatch, specification.key != nil {
                (asksByBatch, isWholeTooLarge) = (true, true)
                continue
            }
            let count = min(width, batch.count - position)
            if !asksByBatch || count == 1 {
                asksForEach = true
                fetchedEnd = asksByBatch ? position + 1 : .max
                return nil
            }
            width = max(1, count / 8)
        }
    }

    /// A question about what is not known yet of the next documents; nil when all is.
    private func makeRequest(to collection: String) throws(QueryError) -> ForeignRequest? {
        var pipeline: [Document] = []
        var equality: ForeignEquality?
        var isAlone = false
        if asksByBatch, let fields = specification.key {
            let documents = batch[position..<min(position + width, batch.count)]
            let values = try unaskedValues(fields.local, of: documents)
            if values.isEmpty { return nil }
            isAlone = documents.count == 1
            // A join finds null at a position of an array of documents, as MongoDB's scans do. A filter does not.
            if !values.contains(.null) || fields.foreign.components.dropFirst().allSatisfy({ $0.index == nil }) {
                pipeline = ForeignEquality.pipeline(fields.foreign.string, in: values)
            }
            if specification.common.isEmpty, !hasLocalArrays, context.collation == nil {
                equality = ForeignEquality(fields.foreign, values)
                isByValue = isByValue || equality != nil
            }
        }
        let request = ForeignRequest(
            collection: collection, pipeline: pipeline + specification.common, equality: equality, context: context,
            bytesMax: asksByBatch && !isAlone ? Self.sharedBytesMax : context.memoryBytesMax)
        if asksByBatch { request.keyField = specification.key?.foreign.string }
        return request
    }

    /// Takes in an answer.
    ///
    /// - Returns: false when there is no room for it.
    private func take(_ documents: [Document]) throws(QueryError) -> Bool {
        let bytes = documents.reduce(0) { $0 + $1.byteCount + 64 }
        guard foreignBytes + bytes <= context.memoryBytesMax + Self.sharedBytesMax else { return false }
        // Others may hold what this one would need.
        do throws(QueryError) { try share.hold(foreignBytes + bytes + answerBytes + batchBytes) } catch { return false }
        foreignBytes += bytes
        try index(documents)
        foreign += documents
        return true
    }

    /// Notes under which values documents are found that are to follow those at hand.
    private func index(_ documents: [Document]) throws(QueryError) {
        try WorkMeter.count(documents.count * 8)
        guard let fields = specification.fields ?? specification.implied else { return }
        places.reserveCapacity(places.count + documents.count)
        for (index, document) in documents.enumerated() {
            if let value = Self.onlyForeignValue(fields.foreign, in: document) {
                note(value, at: foreign.count + index)
            } else {
                try WorkMeter.pass(keysAt: fields.foreign, in: document)
                for value in Self.foreignValues(fields.foreign, in: document) {
                    note(value, at: foreign.count + index)
                }
            }
        }
    }

    /// Takes in that a foreign document is found under a value.
    private func note(_ value: Value, at place: Int) {
        let value = key(value)
        // One that matches several values comes with each batch that asks for one of them.
        guard !asksByBatch || asked[value] == requestCount else { return }
        places[value, default: []].append(place)
    }

    /// The values of some documents whose matches are not at hand.
    private func unaskedValues(_ path: FieldPath, of documents: ArraySlice<Document>) throws(QueryError) -> [Value] {
        if foreignBytes > context.memoryBytesMax / 8 { forgetForeign() }
        requestCount += 1
        asked.reserveCapacity(asked.count + documents.count)
        var unasked: [Value] = []
        func take(_ value: Value) {
            let key = key(value)
            if let earlier = asked.updateValue(requestCount, forKey: key) {
                asked[key] = earlier
            } else {
                unasked.append(value)
            }
        }
        for document in documents {
            if let value = try onlyLocalValue(path, in: document) {
                take(value)
            } else {
                hasLocalArrays = true
                if isByValue {
                    forgetForeign()
                    return try unaskedValues(path, of: documents)
                }
                try localValues(path, in: document).forEach(take)
            }
        }
        return unasked
    }

    private func forgetForeign() {
        foreign = []
        places = [:]
        foreignBytes = 0
        asked = [:]
        isByValue = false
    }

    // MARK: Matches

    private enum Matches {
        case found([Document])
        case waits(PipelinePoll)
        /// They come in pieces, as the answer to a question.
        case follow(ForeignRequest)
    }

    /// The foreign documents that belong to a local one.
    private func matches(of document: Document) throws(QueryError) -> Matches {
        if asksForEach { return try ownMatches(of: document) }
        var matches = foreign
        var matchKey: [Value] = []
        if let fields = specification.fields ?? specification.implied {
            if specification.inner == nil, let value = try onlyLocalValue(fields.local, in: document) {
                let known = places[key(value)] ?? []
                try WorkMeter.count(known.count * 2 + 2)
                return .found(known.map { foreign[$0] })
            }
            var indices: Set<Int> = []
            matchKey = try localValues(fields.local, in: document)
            for value in matchKey {
                let known = places[key(value)] ?? []
                try WorkMeter.count(known.count * 2 + 2)
                indices.formUnion(known)
            }
            matches = indices.sorted().map { foreign[$0] }
        }
        return specification.inner == nil ? .found(matches) : try answers(to: document, over: matches, matchKey)
    }

    /// The same where they have to be asked for, for this document alone.
    private func ownMatches(of document: Document) throws(QueryError) -> Matches {
        let request: ForeignRequest
        if let pending = self.request {
            request = pending
        } else {
            var pipeline: [Document] = []
            if let fields = specification.key {
                let values = try localValues(fields.local, in: document)
                pipeline = ForeignEquality.pipeline(fields.foreign.string, in: values)
            }
            var inner = context
            inner.bindLocally(try variableValues(for: document))
            var stages = specification.common + specification.correlated
            stages.insert(contentsOf: pipeline, at: specification.isSearch ? 1 : 0)
            request = ForeignRequest(
                collection: specification.collection ?? "", pipeline: stages, context: inner, takesPieces: true)
            collected = []
            collectedBytes = 0
        }
        // Who unwinds takes them one by one.
        if unwind != nil {
            if asksByBatch { endOwnMatches() }
            return .follow(request)
        }
        self.request = request
        while let piece = request.takePiece() {
            for match in piece where try !collect(match, besides: document) { throw tooLarge }
        }
        guard request.isComplete else { return .waits(.needsForeign(request)) }
        self.request = nil
        if asksByBatch { endOwnMatches() }
        defer { collected = [] }
        return .found(collected)
    }

    /// With equal fields only some documents have too many matches: the next are asked for together again.
    private func endOwnMatches() {
        asksForEach = false
        width = 1
    }

    private func variableValues(for document: Document) throws(QueryError) -> [(name: String, value: Value)] {
        var values: [(name: String, value: Value)] = []
        for (name, expression) in specification.variables {
            // One that is missing stays so, see `VariableScope.lookup(_:)`.
            values.append((name, try expression.evaluate(document) ?? .undefined))
        }
        return values
    }

    /// What the sub-pipeline makes of the matches for a document.
    private func answers(
        to document: Document, over matches: [Document], _ matchKey: [Value]
    ) throws(QueryError) -> Matches {
        let values = try variableValues(for: document)
        // By their bytes: 1 and 1.0 are equal, and do not give the same answer.
        let key = [Value.binary(Binary(BSONArray(values.map(\.value)).document.bytes))] + matchKey
        if let answer = answers[key] { return .found(answer) }
        if executor == nil {
            let executor = try correlatedPipeline(values, matchKey).makeExecutor()
            executor.feed(matches)
            executor.finishInput()
            self.executor = executor
            executorKey = key
            collected = []
            collectedBytes = 0
        }
        collecting: while let executor {
            switch try executor.poll() {
            case .document(let found):
                if try collect(found, besides: document) { continue }
                guard unwind != nil, specification.collection != nil else { throw tooLarge }
                // No document has to hold all of them.
                self.executor = nil
                forgetForeign()
                asksForEach = true
                if asksByBatch { fetchedEnd = position + 1 }
                return try ownMatches(of: document)
            case .finished: break collecting
            case let waiting: return .waits(waiting)
            }
        }
        executor = nil
        if answerBytes + collectedBytes < context.memoryBytesMax / 4 {
            answers[executorKey] = collected
            answerBytes += collectedBytes + 256
        }
        defer { collected = [] }
        return .found(collected)
    }

    private func correlatedPipeline(
        _ variables: [(name: String, value: Value)], _ matchKey: [Value]
    ) throws(QueryError) -> Pipeline {
        if let parsed { return parsed }
        var inner = context
        inner.bindLocally(variables)
        var stages = specification.correlated
        // The documents of `$documents` are the foreign side, so the equality comes behind it.
        if let fields = specification.fields, stages.first?.first?.name == "$documents" {
            stages.insert(contentsOf: ForeignEquality.pipeline(fields.foreign.string, in: matchKey), at: 1)
            return try Pipeline(parsing: stages, context: inner)
        }
        let pipeline = try Pipeline(parsing: stages, context: inner)
        if variables.isEmpty { parsed = pipeline }
        return pipeline
    }

    /// - Returns: false when a document that lists all matches would be too large.
    private func collect(_ match: Document, besides document: Document) throws(QueryError) -> Bool {
        collected.append(match)
        collectedBytes += match.byteCount
        try share.hold(foreignBytes + answerBytes + batchBytes + collectedBytes)
        return collectedBytes + document.byteCount <= Pipeline.documentBytesMax
    }

    private func joined(_ document: Document, _ matches: [Document]) throws(QueryError) -> Document {
        var array = ArrayBuilder()
        try WorkMeter.count(matches.count)
        for match in matches {
            array.append(match)
            try WorkMeter.count(bytes: match.byteCount)
            guard array.byteCount + document.byteCount <= Pipeline.documentBytesMax else { throw tooLarge }
        }
        return document.setting(specification.output, to: .array(array.finish()))
    }

    private var tooLarge: QueryError {
        QueryError(
            ErrorCode(4568),
            "Total size of documents in \(specification.collection ?? "$lookup") matching pipeline's $lookup stage "
                + "exceeds \(Pipeline.documentBytesMax) bytes")
    }

    // MARK: Rest

    override func rest(in store: any SpillStore) throws(QueryError) {
        guard request == nil, executor == nil, partial.isEmpty, laidDownBatch == nil, laidDownForeign == nil else {
            laidDownBatch?.rest()
            laidDownForeign?.rest()
            return
        }
        if var unwinding {
            unwinding.laidDown?.rest()
            let rest = unwinding.matches[unwinding.position...]
            if unwinding.laidDown == nil, !rest.isEmpty, let laidDown = LaidDownDocuments(rest, in: store) {
                unwinding.laidDown = laidDown
                unwinding.matches = []
                unwinding.position = 0
                self.unwinding = unwinding
            }
        }
        let isBatchDone = position >= batch.count
        if !isBatchDone { laidDownBatch = LaidDownDocuments(batch[position...], in: store) }
        if isBatchDone || laidDownBatch != nil {
            batch = []
            position = 0
            if asksByBatch { fetchedEnd = 0 }
        }
        if asksByBatch {
            // It can be asked for again.
            if batch.isEmpty { forgetForeign() }
        } else if !foreign.isEmpty, let laidDown = LaidDownDocuments(foreign, in: store) {
            laidDownForeign = laidDown
            foreign = []
            places = [:]
        }
        answers = [:]
        answerBytes = 0
        if foreign.isEmpty, batch.isEmpty { share.letGo() }
    }

    private func wake() throws(QueryError) {
        if let laidDownBatch { batch = try Self.all(of: laidDownBatch) }
        laidDownBatch = nil
        if let laidDownForeign {
            let documents = try Self.all(of: laidDownForeign)
            try index(documents)
            foreign = documents
        }
        laidDownForeign = nil
        do throws(QueryError) { try share.hold(foreignBytes + batchBytes) } catch {
            // Others hold what this one has given back.
            forgetForeign()
            asksForEach = !asksByBatch
        }
    }

    private static func all(of laidDown: LaidDownDocuments) throws(QueryError) -> [Document] {
        var documents: [Document] = []
        while true {
            let piece = try laidDown.takePiece()
            if piece.isEmpty { return documents }
            documents += piece
        }
    }

    /// A value as it is compared.
    private func key(_ value: Value) -> Value { context.collation?.folded(value) ?? value }

    /// The value that a local document asks for, when it asks for one.
    private func onlyLocalValue(_ path: FieldPath, in document: Document) throws(QueryError) -> Value? {
        // An expression compares arrays as wholes.
        guard specification.fields != nil else { return Self.normalized(try path.value(in: document) ?? .null) }
        return switch path.plainValue(in: document) {
        case .array: nil
        case .missing: .null
        case .value(let value, _): Self.normalized(value)
        }
    }

    /// The values that a local document asks for, in order: null when there are none.
    private func localValues(_ path: FieldPath, in document: Document) throws(QueryError) -> [Value] {
        try WorkMeter.pass(keysAt: path, in: document)
        if let only = try onlyLocalValue(path, in: document) { return [only] }
        let values = path.allValues(in: document)
        return values.isEmpty ? [.null] : Set(values.map(Self.normalized)).sorted()
    }

    private static func normalized(_ value: Value) -> Value { value.isNullish ? .null : value }

    /// The value under which a foreign document is found, when it is found under one.
    private static func onlyForeignValue(_ path: FieldPath, in document: Document) -> Value? {
        guard path.components.count == 1 else { return nil }
        switch document[path.components[0].name] {
        case .array?, nil: return nil
        case let value?: return normalized(value)
        }
    }

    /// The values under which a foreign document is found: as a filter on the field would find it.
    private static func foreignValues(_ path: FieldPath, in document: Document) -> Set<Value> {
        var values: Set<Value> = []
        var isMissing = true
        func collect(_ value: Value, _ index: Int, isByPosition: Bool = false) {
            if index == path.components.count {
                isMissing = false
                values.insert(normalized(value))
                guard !isByPosition, case .array(let array) = value else { return }
                for element in array { values.insert(normalized(element)) }
                return
            }
            switch value {
            case .document(let inner):
                if let next = inner[path.components[index].name] {
                    collect(next, index + 1)
                } else {
                    values.insert(.null)
                }
            case .array(let array):
                for element in array { if case .document = element { collect(element, index) } }
                if let position = path.components[index].index, let element = array[position] {
                    collect(element, index + 1, isByPosition: true)
                }
            default: values.insert(.null)
            }
        }
        collect(.document(document), 0)
        if isMissing && values.isEmpty { return [] }
        return values
    }
}
