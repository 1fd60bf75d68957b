import CairnBSON
import CairnDefects
import CairnQuery
import CairnStorage

extension GroupRequest {
    /// Which statements of a numbered write it is about; see ``statementsOfPart``.
    var part: Int32 { WriteBody(body).part }
}

// Retryable writes: what a session's last write did is written in the batch of that write, so both are there or
// neither.
extension Evaluator {
    /// The record that a write of `stamp` goes by: the existing one when the write is a retry, else a new one.
    ///
    /// - Throws: ``QueryError`` 225 (TransactionTooOld) when a later write of the session was carried out; 217
    ///   (IncompleteTransactionHistory) when this one may have been, and its results are forgotten.
    func beginWrite(
        _ stamp: SessionStamp, _ session: SessionID, _ context: EvaluationContext
    ) throws -> SessionRecord {
        let now = ages.stamp(context)
        if let known = try sessionRecord(session, for: stamp) {
            guard known.transactionNumber <= stamp.transactionNumber else {
                throw Self.transactionTooOld(stamp, newest: known.transactionNumber)
            }
            if known.transactionNumber == stamp.transactionNumber, !options.defects.contains(.repeatRetriedWrite) {
                guard !known.isExpired else {
                    throw QueryError(
                        .incompleteTransactionHistory,
                        "the results of txnNumber \(stamp.transactionNumber) are no longer kept, so it is not known "
                            + "which of its statements were carried out")
                }
                var record = known
                record.milliseconds = max(record.milliseconds, now)
                return record
            }
        }
        return SessionRecord(transactionNumber: stamp.transactionNumber, milliseconds: now)
    }

    /// Parts that one request may have to look up, in one go. The largest command has 20, unless its client has chosen
    /// the numbers of its statements.
    static let otherPartsMax = 2_500

    /// Adds what another try did with the request's statements under other parts, and makes sure that a part of an old
    /// write is not taken for a new one. A router that knows no parts, or has not heard of their level, sends all
    /// under the first.
    ///
    /// - Parameter copy: a collection whose adopted records count, too.
    /// - Throws: ``QueryError`` 225 (TransactionTooOld); 72 (InvalidOptions) beyond ``otherPartsMax``.
    func withOtherParts(
        _ record: SessionRecord, of request: GroupRequest, _ stamp: SessionStamp, _ session: SessionID,
        adoptedBy copy: CollectionID?
    ) throws -> SessionRecord {
        var record = record
        func add(_ statements: ArraySlice<Int32>, under part: Int32) throws {
            let other = SessionID(stamp, part: part)
            let records = [
                try sessionRecord(other, for: stamp), try copy.flatMap { try adoptedRecord(other, of: $0, for: stamp) },
            ]
            for case let known? in records where known.transactionNumber >= stamp.transactionNumber {
                guard known.transactionNumber == stamp.transactionNumber else {
                    throw Self.transactionTooOld(stamp, newest: known.transactionNumber)
                }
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

    static func transactionTooOld(_ stamp: SessionStamp, newest: Int64) -> QueryError {
        QueryError(
            .transactionTooOld,
            "Retryable write with txnNumber \(stamp.transactionNumber) is prohibited on session: a newer one, "
                + "txnNumber \(newest), has already started")
    }

    /// The session's record as the tip has it. That of another write than `stamp`'s may lack its results.
    func sessionRecord(_ session: SessionID, for stamp: SessionStamp) throws -> SessionRecord? {
        if let transaction { return transaction.sessions[session] }
        if let cached = sessions[session] { return cached }
        guard let bytes = try view.get(session.key.bytes[...]) else { return nil }
        return try SessionRecord(decoding: bytes, for: stamp)
    }

    /// Writes a session's record into the open batch.
    func store(_ record: SessionRecord, of session: SessionID) {
        if let transaction { return transaction.store(record, of: session) }
        if !options.defects.contains(.keepSessionsInMemory) { put(session.key.bytes, record.encoded()[...]) }
        sessions.store(record, of: session, countMax: options.cachedSessionsMax, bytesMax: options.cachedSessionBytes)
    }

    /// Says which statements of a numbered write were carried out here, or in the groups of the collection that this
    /// one replaced, and claims the others for the request's attempt, or confirms that they are claimed for it since
    /// the term that is asked for.
    func checkExecuted(_ request: GroupRequest) throws -> GroupReply {
        guard let stamp = request.session else {
            throw QueryError(.invalidOptions, "checkExecuted needs a session")
        }
        var image: Document?
        var executed: [ExecutedStatement] = []
        var record = SessionRecord(transactionNumber: stamp.transactionNumber, milliseconds: 0)
        let session = SessionID(stamp, part: request.part)
        let own = try sessionRecord(session, for: stamp)
        for known in [own, try adoptedRecord(session, of: request.collection, for: stamp)] {
            guard let known, known.transactionNumber >= stamp.transactionNumber else { continue }
            guard known.transactionNumber == stamp.transactionNumber else {
                throw Self.transactionTooOld(stamp, newest: known.transactionNumber)
            }
            if known.isExpired {
                throw QueryError(.incompleteTransactionHistory, "the results of this write are no longer kept")
            }
            record.add(known)
        }
        record = try withOtherParts(record, of: request, stamp, session, adoptedBy: request.collection)
        for statement in request.statementIDs.isEmpty ? record.statements : request.statementIDs {
            guard let result = record.result(of: statement) else { continue }
            executed.append(
                ExecutedStatement(
                    id: statement, matched: result.n, modified: result.nModified, upserted: result.upserted,
                    isUnfinished: result.after != nil))
            if let found = result.image { image = found }
        }
        var higher: UInt64?
        if let attempt = request.attempt {
            let wanted = WriteClaim(transactionNumber: stamp.transactionNumber, attempt: attempt)
            if let term = ExecutedBody(request.body).claimedInTerm {
                guard term == tip.term, claims[session] == wanted else { throw GroupFailure.claimLost }
            } else {
                higher = claim(session, wanted)
            }
        }
        let term = request.attempt == nil ? nil : tip.term
        return GroupReply(ExecutedReply(statements: executed, image: image, higherClaim: higher, term: term))
    }
}
