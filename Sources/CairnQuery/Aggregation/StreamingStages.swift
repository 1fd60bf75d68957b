import CairnBSON

// The stages that hold no more than one document: each pulls, changes and passes on.

final class MatchRunner: StageRunner {
    private let filter: Filter
    private let upstream: StageRunner

    init(_ filter: Filter, _ upstream: StageRunner) {
        self.filter = filter
        self.upstream = upstream
    }

    override func poll() throws(QueryError) -> PipelinePoll {
        while true {
            let polled = try upstream.poll()
            guard case .document(let document) = polled else { return polled }
            try WorkMeter.pass(1)
            if try filter.matches(document) { return polled }
        }
    }
}

final class TransformRunner: StageRunner {
    private let transform: DocumentTransform
    let upstream: StageRunner

    /// The fields that it leaves of a document, when it does no more than that.
    var keptNames: [BSONString]? {
        if case .project(let projection) = transform { projection.tree?.keptNames } else { nil }
    }

    init(_ transform: DocumentTransform, _ upstream: StageRunner) {
        self.transform = transform
        self.upstream = upstream
    }

    override func poll() throws(QueryError) -> PipelinePoll {
        let polled = try upstream.poll()
        guard case .document(let document) = polled else { return polled }
        let made = try transform.apply(to: document)
        try WorkMeter.count(bytes: made.byteCount)
        try Pipeline.check(made, madeBy: "a stage")
        return .document(made)
    }
}

/// Leaves of each document the fields that later stages look at (projection pushdown).
final class NarrowingRunner: StageRunner {
    private let names: [BSONString]
    private let upstream: StageRunner

    init(to names: [BSONString], _ upstream: StageRunner) {
        self.names = names
        self.upstream = upstream
    }

    override func poll() throws(QueryError) -> PipelinePoll {
        let polled = try upstream.poll()
        guard case .document(let document) = polled else { return polled }
        try WorkMeter.pass(1 + (document.byteCount * names.count) >> 8)
        return .document(document.keeping(names))
    }
}

final class LimitRunner: StageRunner {
    private var left: Int
    private let upstream: StageRunner

    init(_ count: Int, _ upstream: StageRunner) {
        left = count
        self.upstream = upstream
    }

    override func poll() throws(QueryError) -> PipelinePoll {
        guard left > 0 else { return .finished }
        let polled = try upstream.poll()
        if case .document = polled { left -= 1 }
        return polled
    }
}

final class SkipRunner: StageRunner {
    private var left: Int
    private let upstream: StageRunner

    init(_ count: Int, _ upstream: StageRunner) {
        left = count
        self.upstream = upstream
    }

    override func poll() throws(QueryError) -> PipelinePoll {
        while true {
            let polled = try upstream.poll()
            guard case .document = polled, left > 0 else { return polled }
            left -= 1
        }
    }
}

struct UnwindSpecification: Sendable {
    let path: FieldPath
    let indexPath: FieldPath?
    let preservesEmpty: Bool

    /// A result, with its place in the array where that is wanted.
    func finished(_ document: Document, index: Value) -> Document {
        guard let indexPath else { return document }
        return document.setting(indexPath, to: index)
    }
}

/// `$unwind`: a document for each element of an array.
final class UnwindRunner: StageRunner {
    private let specification: UnwindSpecification
    private let upstream: StageRunner
    private var document = Document()
    private var elements: BSONArray.Iterator?
    private var index: Int64 = 0
    /// The elements that are left, each in a document of its own, outside of memory; and those of them that were read
    /// back.
    private var laidDown: LaidDownDocuments?
    private var piece: ArraySlice<Document> = []
    private let share: MemoryShare
    /// A document from here on is told of to the query's account.
    private static let countedBytesMin = 64 << 10

    init(_ specification: UnwindSpecification, _ upstream: StageRunner, _ context: QueryContext) {
        self.specification = specification
        share = MemoryShare(context.memory)
        self.upstream = upstream
    }

    override func poll() throws(QueryError) -> PipelinePoll {
        while true {
            if let element = try nextElement() {
                try WorkMeter.count(bytes: document.byteCount + 256)
                defer { index += 1 }
                return .document(
                    specification.finished(document.setting(specification.path, to: element), index: .int64(index)))
            }
            elements = nil
            if document.byteCount >= Self.countedBytesMin { share.letGo() }
            document = Document()
            let polled = try upstream.poll()
            guard case .document(let document) = polled else { return polled }
            try WorkMeter.pass(4 + document.byteCount >> 6)
            switch try UpdateAction.plainValue(specification.path, in: document) {
            case .array(let array)?:
                if array.isEmpty {
                    guard specification.preservesEmpty else { continue }
                    return .document(
                        specification.finished(document.setting(specification.path, to: nil), index: .null))
                }
                self.document = document
                // It is there whether there is room for it or not; what counts is that it is known while it stays.
                if document.byteCount >= Self.countedBytesMin { try? share.hold(document.byteCount) }
                elements = array.makeIterator()
                index = 0
            case nil, .null?, .undefined?:
                guard specification.preservesEmpty else { continue }
                return .document(specification.finished(document, index: .null))
            case .some: return .document(specification.finished(document, index: .null))
            }
        }
    }

    @inline(__always)
    private func nextElement() throws(QueryError) -> Value? {
        if let element = elements?.next() { return element }
        return laidDown == nil ? nil : try nextLaidDown()
    }

    private func nextLaidDown() throws(QueryError) -> Value? {
        if piece.isEmpty { piece = try laidDown?.takePiece()[...] ?? [] }
        if piece.isEmpty { laidDown = nil }
        return piece.popFirst()?.first?.value
    }

    override func rest(in store: any SpillStore) {
        laidDown?.rest()
        guard let elements else { return }
        let left = IteratorSequence(elements).lazy.map { Document().appending("", $0) }
        guard let laidDown = LaidDownDocuments(left, in: store) else { return }
        self.laidDown = laidDown
        self.elements = nil
        // The array is in the document as well.
        document = document.setting(specification.path, to: .null)
        share.letGo()
    }
}

extension Document {
    /// A document with a value at a path through documents, or without it when the value is nil. What lies on the path
    /// and is no document is replaced.
    func setting(_ path: FieldPath, to value: Value?, from index: Int = 0) -> Document {
        let name = path.components[index].name
        let old = element(named: name)
        var new = value
        if index + 1 < path.components.count {
            guard let inner = old?.value.asDocument ?? (value == nil ? nil : Document()) else { return self }
            new = .some(.document(inner.setting(path, to: value, from: index + 1)))
        }
        let room = (new.map(MemorySize.of) ?? 0) + name.utf8.count
        if let old { return replacing(old, with: new, extraCapacity: room) }
        guard let new else { return self }
        var builder = DocumentBuilder(self, extraCapacity: room)
        builder.append(name, new)
        return builder.finish()
    }
}

/// `$documents`: the pipeline's own input.
final class DocumentsRunner: StageRunner {
    private let expression: ExpressionProgram
    private var elements: BSONArray.Iterator?

    init(_ expression: ExpressionProgram) { self.expression = expression }

    override func poll() throws(QueryError) -> PipelinePoll {
        if elements == nil {
            guard case .array(let array)? = try expression.evaluate(Document()) else {
                throw QueryError(ErrorCode(5_858_203), "an array is expected")
            }
            elements = array.makeIterator()
        }
        guard let element = elements?.next() else { return .finished }
        try WorkMeter.count(4)
        guard case .document(let document) = element else {
            throw QueryError(
                ErrorCode(40228), "$documents array elements must be objects, found: \(element.type.alias)")
        }
        return .document(document)
    }
}
