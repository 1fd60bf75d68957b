import CairnBSON
import CairnBase
import CairnProtocol
import CairnQuery
import CairnStorage

/// A read of one page that needs no state of a collection, so that it can run on any thread.
protocol PageRead: Sendable {
    var engine: Engine { get }
    var version: Version { get }

    func run(within limit: ReadLimit?) throws -> GroupReply
}

/// The part of a request that has to wait for the disk or to look at many documents, to be run on a thread for which
/// nobody waits.
///
/// ``GroupDatabase/evaluate(_:_:mode:)`` hands it out, ``run(isOverdue:)`` does the work, and ``GroupDatabase/conclude(_:_:)``
/// turns what came of it into an answer. In between the database goes on with other requests.
///
/// Most of what is deferred is short: some blocks of the disk, some thousand documents. What turns out to take longer is
/// handed back once (``GroupDatabase/longRead(of:)``), to be begun anew on a thread for what takes long, so that a few queries that run
/// to the end of their time do not keep all others waiting for theirs.
public struct DeferredRead: Sendable {
    enum Work: Sendable {
        /// A read at a version that the engine retains until the end.
        case query(Query)
        /// More documents of a cursor.
        case more(OpenCursor, id: Int64, count: Int)
        /// Brings into memory what a write will look at, or tries whether it is too much work.
        case preparation(WritePreparation)
        /// Its version is retained, too.
        case page(any PageRead)
    }

    /// What came of it.
    public struct Outcome: Sendable {
        enum Found: Sendable {
            case query(Query, Result<QueryResult, GroupFailure>)
            case more(OpenCursor, id: Int64, Result<(documents: [Document], isExhausted: Bool), GroupFailure>)
            /// Or a reason not to evaluate the write at all.
            case preparation(Result<PreparedWrite, GroupFailure>)
            case page(any PageRead, Result<GroupReply, GroupFailure>)
            case unfinished(DeferredRead)
        }
        let found: Found
        /// Damage that the work met.
        var damage: StorageError?

        /// What is now known of the write that it was for.
        public var preparedWrite: PreparedWrite? {
            if case .preparation(.success(let prepared)) = found { return prepared }
            return nil
        }
    }

    let work: Work
    /// Whether it is known to take long.
    public let isLong: Bool
    /// Steps after which it is handed back.
    private let stepsMax: Int

    init(_ work: Work, isLong: Bool = false, stepsMax: Int = .max) {
        self.work = work
        self.isLong = isLong
        self.stepsMax = isLong ? .max : stepsMax
    }

    /// Whether it is about one document that is named by its `_id`, so that it takes a few blocks and no search.
    public var isLookup: Bool {
        let request: GroupRequest
        switch work {
        case .query(let query): request = query.request
        case .preparation(let preparation): request = preparation.request
        case .more, .page: return false
        }
        guard !isLong, request.documents.count <= 1 else { return false }
        if request.operation == .insert { return true }
        let filter = request.documents.first?["q"]?.asDocument ?? ReadBody(request.body).filter
        return filter?["_id"].map(KeySpace.isPlainID) ?? false
    }

    /// True if it is for the large write that holds the group's reservation. Others wait until that is back.
    package var holdsReservation: Bool {
        if case .preparation(let preparation) = work { preparation.known.holdsReservation } else { false }
    }

    /// True if it is for that write, or makes or checks many index entries for any.
    package var isForLargeWrite: Bool {
        guard case .preparation(let preparation) = work, case .work(let work) = preparation.purpose else {
            return false
        }
        return holdsReservation || work.isAboutEntries
    }

    /// What ends the work before its time; nil for work that is short.
    public var interruption: Interruption? {
        switch work {
        case .query(let query): query.interruption
        case .more(let cursor, _, _): cursor.interruption
        case .preparation(let preparation): preparation.interruption
        case .page: nil
        }
    }

    /// What the work takes large values from.
    private var memory: MemoryAccount? {
        switch work {
        case .query(let query): query.options.queryMemory
        case .more(let cursor, _, _): cursor.memory
        case .preparation(let preparation): preparation.options.queryMemory
        case .page: nil
        }
    }

    /// Nil for a read that must not overrun: single operations wait for a lookup's thread, a long request has to be
    /// admitted by its memory, and a joint read has the groups to go to.
    private var overruns: OverrunPermits? {
        guard case .query(let query) = work, !isLookup, query.joint.isEmpty,
            query.request.body.byteCount <= query.options.argumentBytesAtOnce
        else { return nil }
        return query.options.overruns
    }

    /// Does the work, which may take as long as the disk does, until it is overdue or interrupted. Once, on any thread.
    ///
    /// - Parameter isOverdue: whether the time for an answer is over; asked every millisecond or so.
    public func run(isOverdue: (@Sendable () -> Bool)? = nil) -> Outcome {
        var damage: StorageError?
        let overruns = overruns
        let meter = WorkMeter(
            steps: stepsMax, memory: memory, interruption: interruption, isOverdue: isOverdue,
            takeOverrun: { overruns?.take() == true })
        defer { if meter.hasOverrun { overruns?.giveBack() } }
        func attempt<Value>(_ body: () throws -> Value) -> Result<Value, GroupFailure> {
            do {
                let value = try meter.run(body)
                try meter.checkEnd()
                return .success(value)
            } catch {
                if let error = error as? StorageError, error.code == .corruption { damage = error }
                return .failure(GroupFailure(wrapping: error))
            }
        }
        let found: Outcome.Found
        switch work {
        case .query(var query):
            query.isLong = isLong
            let result = attempt { try query.run() }
            if meter.end == .steps {
                query.isRepeated = true
                found = .unfinished(DeferredRead(.query(query), isLong: true))
            } else {
                found = .query(query, result)
            }
        case .more(let cursor, let id, let count):
            let result = attempt {
                let found = try cursor.batch(count: count)
                if !found.isExhausted { try cursor.rest() }
                return found
            }
            found = .more(cursor, id: id, result)
        case .page(let read): found = .page(read, attempt { try read.run(within: nil) })
        case .preparation(let preparation):
            do {
                found = .preparation(.success(try preparation.run(isOverdue: isOverdue)))
            } catch {
                if let error = error as? StorageError, error.code == .corruption { damage = error }
                found = .preparation(.failure(GroupFailure(wrapping: error)))
            }
        }
        return Outcome(found: found, damage: damage)
    }
}
