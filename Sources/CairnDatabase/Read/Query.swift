import CairnBSON
import CairnBase
import CairnProtocol
import CairnQuery
import CairnStorage

/// A read of one collection, with all that its answer depends on, so that it can run on any thread.
struct Query: Sendable {
    let engine: Engine
    let group: GroupID
    let options: GroupDatabaseOptions
    var collection: CollectionState
    /// The other collections that it may read, by name; see ``JoinedCollections``.
    var joined: [BSONString: CollectionState] = [:]
    /// What several groups have of its collections, when it is over several; see ``JointRead``.
    var joint: [CollectionID: JointCollection] = [:]
    var request: GroupRequest
    let context: EvaluationContext
    /// What it sees; nil is the newest state, for as long as nothing is applied.
    var version: Version?
    /// What its transaction has written over that.
    var overlay: Overlay?

    /// True if the stored totals are those of the documents that it sees.
    var usesTotals = false
    /// Where all documents are to be counted, because nobody knows how many there are.
    var recount: TotalsLedger.Recount?

    /// Until which version the newest state will have been what it saw; nil when nobody asked, or that is not known.
    var settled: Version?

    /// Whether it runs where queries run that need long.
    var isLong = false
    /// The limit under which it reads memory only and so many documents; nil for as much as it takes.
    var documentsMax: Int?
    /// Raised when nobody waits for the answer any more.
    let interruption = Interruption()
    /// Whether it was tried before, within a limit that did not suffice.
    var isRepeated = false

    /// Carries the query out.
    ///
    /// - Throws: ``ReadLimit/Reached`` or a `wouldNeedDisk` when the limit does not suffice; ``QueryError``, ``GroupFailure``
    ///   and ``StorageError`` as the answer to the request.
    func run() throws -> QueryResult {
        switch request.operation {
        case .find: return try find()
        case .aggregate: return try aggregate()
        case .count: return .reply(try count())
        case .distinct: return .reply(try distinct())
        case .explain: return .reply(try explain())
        case .statistics: return .reply(try statistics())
        case .validate: return .reply(try ValidateBody(request.body).duplicatesIn.map(duplicates(in:)) ?? validate())
        case .changes: return .reply(try changes())
        default: preconditionFailure("\(request.operation) is no query")
        }
    }

    /// What the query sees, which stays the same while writes go on.
    func makeView() -> sending ReadView {
        let limit =
            documentsMax.map { ReadLimit(documents: $0, isMetered: true) }
            ?? ReadLimit(mayUseDisk: true, isMetered: true)
        return ReadView(
            engine: joint[collection.id]?.parts[0].engine ?? engine, version: seen, layers: overlay?.layers,
            limit: limit)
    }

    /// What each group has of the collection, when it is over several; none otherwise.
    func parts(seenAs view: ReadView) -> [CollectionPart] {
        guard let parts = joint[collection.id]?.parts, parts.count > 1 else { return [] }
        return parts.map {
            CollectionPart(
                view: ReadView(engine: $0.engine, version: view.version, limit: view.limit), collection: $0.collection)
        }
    }

    /// The version that the query sees.
    var seen: Version { version ?? engine.lastVersion }

    func queryContext(_ variables: Document?) -> QueryContext {
        var made = QueryContext(
            nowMilliseconds: Int64(clamping: context.nowMilliseconds),
            variables: variables.map { $0.map { ($0.name.string, $0.value) } } ?? [],
            randomSeed: context.nowMilliseconds &* 0x9E37_79B9_7F4A_7C15 ^ UInt64(group.rawValue))
        if ReadBody(request.body).allowsDiskUse { made.spill = options.spill }
        collection.describe(in: &made)
        made.sortBytesMax = options.stageMemory.sortBytesMax
        made.groupBytesMax = options.stageMemory.groupBytesMax
        made.memory = MemoryAccount(bytesMax: options.queryBytesMax, parent: options.queryMemory)
        return made
    }

    /// As ``queryContext(_:)``, with the variables that the command has and the way in which it compares strings.
    func queryContext(of arguments: FindArguments) -> QueryContext {
        var context = queryContext(arguments.variables)
        context.collation = arguments.collation(in: collection)
        return context
    }

    /// Notes which indexes the query goes by, once however often it is tried.
    func noteUse(of plan: Plan) {
        guard !isRepeated else { return }
        guard let parts = joint[collection.id]?.parts else {
            return plan.access.noteUse(of: collection, now: context.nowMilliseconds)
        }
        for part in parts { plan.access.noteUse(of: part.collection, now: context.nowMilliseconds) }
    }

    /// Whether to try ``runInMemory()`` first. To be asked once.
    func takesInlineAttempt() -> Bool {
        !request.operation.scansEverything && request.body.byteCount <= options.argumentBytesAtOnce
            && collection.inlineAttempts.allows(request)
    }

    /// What the query finds in memory, among few documents and with few steps; nil if that is not enough.
    func runInMemory() throws -> QueryResult? {
        let meter = WorkMeter(steps: options.stepsAtOnce)
        do {
            var limited = self
            limited.documentsMax = options.documentsReadAtOnce
            let found = try meter.run { () throws in try limited.run() }
            collection.inlineAttempts.note(request, fitted: !meter.isSpent)
            return meter.isSpent ? nil : found
        } catch  where meter.isSpent || ReadLimit.isReached(error) {
            // A block that was missing is in memory for the next one.
            if !(error is StorageError) { collection.inlineAttempts.note(request, fitted: false) }
            return nil
        }
    }
}

/// What a query found.
enum QueryResult: Sendable {
    case reply(GroupReply)
    /// The first documents, and the cursor that has the others, if there are any and they are wanted.
    case firstBatch([Document], OpenCursor?, version: Version)
}

extension GroupOperation {
    /// Whether the operation looks at many documents, whatever it asks for.
    var scansEverything: Bool { self == .statistics || self == .validate || self == .changes }
}
