import CairnBSON
import CairnDefects
import CairnProtocol
import CairnStorage

/// One part of a numbered write, and what its session remembers of it.
///
/// What a session's last write did is written in the batch of that write, so both are there or neither.
struct RetryableWrite {
    private let stamp: SessionStamp
    let session: SessionID

    /// Parts that one request may have to look up, in one go. The largest command has 20, unless its client has chosen
    /// the numbers of its statements.
    static let otherPartsMax = 2_500

    init(_ stamp: SessionStamp, part: Int32) { (self.stamp, session) = (stamp, SessionID(stamp, part: part)) }

    func claim(_ attempt: UInt64) -> WriteClaims.Claim {
        WriteClaims.Claim(transactionNumber: stamp.transactionNumber, attempt: attempt)
    }

    /// The record that the write goes by: what earlier tries of it did, here or in the groups of the collection that
    /// this one replaced.
    ///
    /// - Throws: ``QueryError`` 225 (TransactionTooOld) when a later write of the session was carried out; 217
    ///   (IncompleteTransactionHistory) when this one may have been, and its results are forgotten.
    func begin(_ request: GroupRequest, on collection: CollectionState, _ write: WriteOperation) throws -> SessionRecord
    {
        let term = write.term
        let copy = term.adoptedSessions.awaitsRetries(collection, write.context) ? collection.id : nil
        let now = term.ages.stamp(write.context)
        var record = SessionRecord(transactionNumber: stamp.transactionNumber, milliseconds: now)
        if let known = try own(session, write) {
            try requireNotBefore(known)
            if known.transactionNumber == stamp.transactionNumber, !term.options.defects.contains(.repeatRetriedWrite) {
                try requireResults(of: known)
                record = known
                record.milliseconds = max(record.milliseconds, now)
            }
        }
        record = try withOtherParts(record, of: request, adoptedBy: copy, write)
        if let copy { try add(AdoptedSessions.record(session, of: copy, stamp, write.view), to: &record) }
        return record
    }

    /// Says which statements of a numbered write were carried out here, or in the groups of the collection that this
    /// one replaced, and claims the others for the request's attempt, or confirms that they are claimed for it since
    /// the term that is asked for.
    static func checkExecuted(_ request: GroupRequest, _ write: WriteOperation) throws -> GroupReply {
        guard let stamp = request.session else {
            throw QueryError(.invalidOptions, "checkExecuted needs a session")
        }
        let (asked, term) = (RetryableWrite(stamp, part: request.part), write.term)
        var record = SessionRecord(transactionNumber: stamp.transactionNumber, milliseconds: 0)
        try asked.add(asked.own(asked.session, write), to: &record)
        try asked.add(AdoptedSessions.record(asked.session, of: request.collection, stamp, write.view), to: &record)
        record = try asked.withOtherParts(record, of: request, adoptedBy: request.collection, write)
        var image: Document?
        var executed: [ExecutedStatement] = []
        for statement in request.statementIDs.isEmpty ? record.statements : request.statementIDs {
            guard let result = record.result(of: statement) else { continue }
            executed.append(
                ExecutedStatement(
                    id: statement, matched: result.n, modified: result.nModified, upserted: result.upserted,
                    isUnfinished: result.after != nil))
            if let found = result.image { image = found }
        }
        var higher: UInt64?
        if let claim = request.attempt.map(asked.claim) {
            if let claimedIn = ExecutedBody(request.body).claimedInTerm {
                guard claimedIn == term.tip.term else { throw GroupFailure.claimLost }
                try term.claims.require(asked.session, claim)
            } else {
                higher = term.claims.take(asked.session, claim)
            }
        }
        let number = request.attempt == nil ? nil : term.tip.term
        return GroupReply(ExecutedReply(statements: executed, image: image, higherClaim: higher, term: number))
    }

    /// A record of this group, as the tip or the write's transaction has it.
    private func own(_ session: SessionID, _ write: WriteOperation) throws -> SessionRecord? {
        if let transaction = write.transaction { return transaction.sessions[session] }
        return try write.term.sessionRecord(session, for: stamp, in: write.view)
    }

    /// Adds `known` to `record` if it is of the same write.
    private func add(_ known: SessionRecord?, to record: inout SessionRecord) throws {
        guard let known, known.transactionNumber >= stamp.transactionNumber else { return }
        try requireNotBefore(known)
        try requireResults(of: known)
        record.add(known)
    }

    /// Adds what another try did with the request's statements under other parts, and makes sure that a part of an old
    /// write is not taken for a new one. Ordered bulk writes and the first release divide insertions otherwise.
    ///
    /// - Parameter copy: a collection whose adopted records count, too.
    /// - Throws: ``QueryError`` 225 (TransactionTooOld); 72 (InvalidOptions) beyond ``otherPartsMax``.
    private func withOtherParts(
        _ record: SessionRecord, of request: GroupRequest, adoptedBy copy: CollectionID?, _ write: WriteOperation
    ) throws -> SessionRecord {
        var record = record
        func add(_ statements: ArraySlice<Int32>, under part: Int32) throws {
            let other = SessionID(stamp, part: part)
            let records = [
                try own(other, write),
                try copy.flatMap { try AdoptedSessions.record(other, of: $0, stamp, write.view) },
            ]
            for case let known? in records where known.transactionNumber >= stamp.transactionNumber {
                try requireNotBefore(known)
                try requireResults(of: known)
                guard let last = known.executed.last?.upperBound else { continue }
                for statement in statements where statement <= last && record.result(of: statement) == nil {
                    if let result = known.result(of: statement) { record.add(statement, result) }
                }
            }
        }
        var rest = request.statementIDs[...]
        if session != SessionID(stamp) {
            try add(rest, under: 0)
        } else if request.operation == .insert || request.operation == .checkExecuted {
            if zip(rest, rest.dropFirst()).contains(where: >) { rest.sort() }
            var partsLeft = Self.otherPartsMax
            while let part = rest.first.map(GroupRequest.part(ofInsertion:)) {
                partsLeft -= 1
                guard partsLeft >= 0 else {
                    throw QueryError(.invalidOptions, "'stmtIds' are too far apart; number the statements from 0 on")
                }
                let members = rest.prefix { GroupRequest.part(ofInsertion: $0) == part }
                rest = rest[members.endIndex...]
                if part > 0 { try add(members, under: part) }
            }
        }
        return record
    }

    private func requireResults(of known: SessionRecord) throws {
        guard known.isExpired else { return }
        throw QueryError(
            .incompleteTransactionHistory,
            "the results of txnNumber \(stamp.transactionNumber) are no longer kept, so it is not known which of its "
                + "statements were carried out")
    }

    private func requireNotBefore(_ known: SessionRecord) throws {
        guard known.transactionNumber > stamp.transactionNumber else { return }
        throw QueryError(
            .transactionTooOld,
            "Retryable write with txnNumber \(stamp.transactionNumber) is prohibited on session: a newer one, "
                + "txnNumber \(known.transactionNumber), has already started")
    }
}

extension GroupRequest {
    /// Which statements of a numbered write it is about; see ``statementsOfPart``.
    var part: Int32 { WriteBody(body).part }
}
