import CairnBSON
import CairnQuery
import Synchronization

/// The merging part of a pipeline, run a step at a time on any thread.
///
/// What it needs from elsewhere is fetched between two steps on the router's loop, which the steps themselves do not
/// hold up: a step is tried there (``advanceInline(_:most:steps:)``), because most take less time than the way to
/// another thread and back, and one that takes long begins anew on another thread.
final class MergeExecution: Sendable {
    /// What a stage asks about another collection.
    struct ForeignQuery: Sendable, Equatable {
        /// Tells the queries of one execution apart; pieces of an answer are asked for under the same.
        let number: Int
        let collection: String
        let pipeline: [Document]
        let variables: Document
        /// How strings are compared there, if not by their bytes.
        let collation: Document?
        let takesPieces: Bool
        var keyField: String?

        static func == (left: ForeignQuery, right: ForeignQuery) -> Bool { left.number == right.number }
    }

    /// What has to be there before it can go on.
    enum Need: Sendable, Equatable {
        /// No input: the last step ended because it had made enough.
        case timeSlice
        case documents
        case foreign(ForeignQuery)
        /// Nothing: it is at its end.
        case nothing
    }

    /// What is given to it.
    enum Input: Sendable {
        case none
        case documents([Document])
        /// There are no more.
        case end
        case answer([Document], isComplete: Bool, wasScan: Bool = false)
    }

    struct Step: Sendable {
        var documents: [Document] = []
        var needs = Need.timeSlice
        /// The queries to which more answers may be asked for.
        var open: Set<Int> = []
    }

    /// Bytes of results after which a step ends.
    private static let stepBytes = 1 << 20

    /// Bytes of input after which it is no longer kept to begin anew with.
    private static let keptBytesMax = 256 << 10

    private struct State {
        var executor: PipelineExecutor
        /// All that it was given so far; nil when there is no way back to the beginning.
        var given: [(input: Input, most: Int)]? = []
        var givenBytes = 0
        /// Whether the executor is a new one that was not given any of it yet.
        var isNew = false
        var pending: ForeignRequest?
        /// A stage that ended early has let go of its request.
        var asked: [(number: Int, request: WeakRequest)] = []
        var lastNumber = 0
    }

    private struct WeakRequest {
        weak var request: ForeignRequest?
    }

    private let pipeline: Pipeline
    private let state: Mutex<State>

    init(_ pipeline: Pipeline) {
        self.pipeline = pipeline
        state = Mutex(State(executor: pipeline.makeExecutor()))
    }

    /// Takes what it waited for and goes on, until it needs something else or has made enough.
    ///
    /// - Parameter most: documents after which the step ends.
    func advance(_ input: Input, most: Int) throws(QueryError) -> Step {
        // A mutex hands errors on without their type.
        let result = state.withLock { state -> Result<Step, QueryError> in
            do throws(QueryError) {
                if state.isNew {
                    // What these steps gave was nothing but queries, which have been answered.
                    for (input, most) in state.given ?? [] { _ = try Self.advance(&state, input, most: most) }
                    state.isNew = false
                }
                state.given = nil
                return .success(try Self.advance(&state, input, most: most))
            } catch {
                return .failure(error)
            }
        }
        return try result.get()
    }

    /// As ``advance(_:most:)``, if that takes no more than so many steps of a ``WorkMeter``.
    ///
    /// - Returns: nil when it takes more, or when it would be too late to begin anew: then nothing has happened, and
    ///   the same is to be asked of ``advance(_:most:)``, where it may take long.
    func advanceInline(_ input: Input, most: Int, steps: Int) throws(QueryError) -> Step? {
        let result = state.withLock { state -> Result<Step?, QueryError> in
            guard let given = state.given, !state.isNew else { return .success(nil) }
            state.givenBytes += input.byteCount
            guard state.givenBytes <= Self.keptBytesMax else { return .success(nil) }
            let meter = WorkMeter(steps: steps)
            do throws(QueryError) {
                let step = try meter.run { () throws(QueryError) in
                    try Self.advance(&state, input, most: most)
                }
                try meter.checkEnd()
                // Whoever has results must not get others for them.
                state.given = step.documents.isEmpty ? given + [(input: input, most: most)] : nil
                return .success(step)
            } catch {
                guard meter.isSpent else { return .failure(error) }
                state = State(executor: pipeline.makeExecutor(), given: given, isNew: true)
                return .success(nil)
            }
        }
        return try result.get()
    }

    /// What the stages have gathered. Not to be asked while a step is under way.
    var heldBytes: Int { state.withLock { $0.executor.heldBytes } }

    /// Puts that where it takes no memory, until the next step. It takes as long as writing it does.
    func rest(in store: any SpillStore) throws(QueryError) {
        let result = state.withLock { state -> Result<Void, QueryError> in
            // What it was given is in its stages, and goes with it.
            state.given = nil
            return Result { () throws(QueryError) in try state.executor.rest(in: store) }
        }
        try result.get()
    }

    private static func advance(_ state: inout State, _ input: Input, most: Int) throws(QueryError) -> Step {
        switch input {
        case .none: break
        case .documents(let documents): state.executor.feed(documents)
        case .end: state.executor.finishInput()
        case .answer(let documents, let isComplete, let wasScan):
            state.pending?.wasScan = wasScan
            state.pending?.fulfil(documents, isComplete: isComplete)
            state.pending = nil
        }
        var step = Step()
        var bytes = 0
        polling: while step.documents.count < most, bytes < stepBytes {
            switch try state.executor.poll() {
            case .document(let document):
                step.documents.append(document)
                bytes += document.byteCount
            case .needsInput:
                step.needs = .documents
                break polling
            case .needsForeign(let request):
                step.needs = .foreign(query(request, &state))
                break polling
            case .finished:
                step.needs = .nothing
                break polling
            }
        }
        state.asked.removeAll { $0.request.request == nil }
        step.open = Set(state.asked.map(\.number))
        return step
    }

    private static func query(_ request: ForeignRequest, _ state: inout State) -> ForeignQuery {
        let number: Int
        if let known = state.asked.first(where: { $0.request.request === request }) {
            number = known.number
        } else {
            state.lastNumber += 1
            number = state.lastNumber
            state.asked.append((number, WeakRequest(request: request)))
        }
        state.pending = request
        return ForeignQuery(
            number: number, collection: request.collection, pipeline: request.pipeline, variables: request.variables,
            collation: request.collation, takesPieces: request.takesPieces, keyField: request.keyField)
    }
}

extension MergeExecution.Input {
    fileprivate var byteCount: Int {
        switch self {
        case .none, .end: 0
        case .documents(let documents), .answer(let documents, _, _): documents.byteCount
        }
    }
}
