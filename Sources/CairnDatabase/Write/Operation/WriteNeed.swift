import CairnProtocol

/// What a write needs before it can go on.
///
/// Whatever returns one has written nothing of the document that it was at.
enum WriteNeed {
    /// Blocks that are not in memory.
    case read
    /// More steps than it may take on the loop. A worker tries it first.
    case trial
    /// A worker has to parse a statement, or to find the documents of a statement about many, behind a record.
    indirect case search(statement: Int, after: [UInt8]?)
    /// A worker has to compute something from a document.
    indirect case work(DocumentWork)
    /// Long values have to go through the log ahead of their statement.
    case shipment(Shipment)
    /// The group's one reservation for large documents; see ``Evaluator/isReservationFree``.
    case reservation
    /// The end of a transaction that holds a lock.
    indirect case blocked(by: SessionStamp)
    /// A newer snapshot for its transaction: an open one holds a lock (`holder`), or the key was written since.
    indirect case conflict(holder: SessionStamp?)
    /// Another time slice, after other requests have had theirs. The run says how far its statements are.
    indirect case slice(StatementRun?)

    /// True if a worker or the log has to do something for the statement first.
    var isOffloaded: Bool {
        switch self {
        case .search, .work, .shipment: true
        case .read, .trial, .reservation, .blocked, .conflict, .slice: false
        }
    }
}

/// The result of one step of a write, or what the write needs first.
enum WriteStep<Output> {
    case ready(Output)
    case needs(WriteNeed)

    /// Goes on with the result, or hands the need on.
    @inline(__always)
    func then<Next>(_ next: (Output) throws -> WriteStep<Next>) rethrows -> WriteStep<Next> {
        switch self {
        case .ready(let output): try next(output)
        case .needs(let need): .needs(need)
        }
    }

    /// Goes on with the result, for a caller that has none of its own.
    ///
    /// - Returns: what this step or the next one needs; nil when both are done.
    @inline(__always)
    func need(orThen next: (Output) throws -> WriteNeed?) rethrows -> WriteNeed? {
        switch self {
        case .ready(let output): try next(output)
        case .needs(let need): need
        }
    }

    /// Gives the result to `use`.
    ///
    /// - Returns: what this step needs; nil when `use` was called.
    @inline(__always)
    func need(orUse use: (Output) throws -> Void) rethrows -> WriteNeed? {
        try need(orThen: { output in
            try use(output)
            return nil
        })
    }
}
