import CairnBSON
import CairnProtocol
import CairnStorage

// The way of a write request into a `WriteOperation`, and of what that needs back to the host.
extension GroupDatabase {
    func write(
        _ request: GroupRequest, _ context: EvaluationContext, _ mode: ReadMode, _ prepared: PreparedWrite?,
        _ slice: WriteSlice?, _ retry: inout RequestRetryState
    ) throws -> Evaluation {
        guard let evaluator else { return Evaluation(.answer(.failure(.notLeader(hint: nil)))) }
        _ = evaluator.clock.observe(request.time, nowMilliseconds: context.nowMilliseconds)
        var transaction: OpenTransaction?
        var collection: CollectionState?
        if let mark = request.transaction, request.operation.isStatement {
            guard let applied = try collectionForTransaction(request, evaluator) else { return awaitingProposals }
            switch try enter(mark, request, applied, evaluator, context, &retry) {
            case .waits(let wait): return wait
            case .open(let open): (transaction, collection) = (open, applied)
            }
            guard evaluator.transactions.byteCount <= options.transactionsBytesMax else {
                throw QueryError(
                    .transactionTooLarge,
                    "the open transactions of group \(group.rawValue) hold too much: try again later")
            }
        } else {
            if let session = request.session { evaluator.transactions.abortOlder(than: session) }
            if let prepared, let shipment = prepared.shipment, try evaluator.sendPieces(of: shipment, context) {
                return Evaluation(.unfinished(prepared), wrote: true)
            }
            if staged.hasPending, let wait = waitForAcknowledged(request, &retry) { return wait }
            if request.operation == .promiseReadVersion { return try evaluator.promiseReadVersion(request, context) }
        }
        var write = WriteOperation(
            request, in: evaluator, context, mode: mode, prepared: prepared, slice: slice, transaction: transaction,
            limit: writeLimit)
        switch try evaluator.transactions.writing(in: transaction, { try write.evaluate(request, on: collection) }) {
        case .ready(let reply):
            return Evaluation(.answer(.reply(reply)), restsOn: write.restsOn, wrote: write.hasLogged)
        case .needs(let need): return try provide(need, for: write, request, &retry)
        }
    }

    /// The collection as applied state has it: the tip's may have an index for ready that is not so at the snapshot.
    private func collectionForTransaction(_ request: GroupRequest, _ evaluator: Evaluator) throws -> CollectionState? {
        _ = try evaluator.collection(request, in: evaluator.view)
        guard let collection = try collectionForReading(request) else { return nil }
        guard collection.cappedLimits == nil else {
            throw QueryError(
                .operationNotSupportedInTransaction,
                "Collection '\(collection.descriptor.namespace)' is capped, and transactions cannot write to it")
        }
        return collection
    }

    /// Tells the host what to do for a write that cannot go on.
    private func provide(
        _ need: WriteNeed, for write: WriteOperation, _ request: GroupRequest, _ retry: inout RequestRetryState
    ) throws -> Evaluation {
        let progress = write.progress(needing: need)
        switch need {
        case .read: return offload(.reading, for: write, request, progress)
        case .trial: return offload(.trial, for: write, request, progress)
        case .search(let statement, let after):
            return offload(.search(statement: statement, after: after), for: write, request, progress)
        case .work(let work): return offload(.work(work), for: write, request, progress)
        case .shipment(let shipment):
            write.term.begin(shipment, write.context)
            return Evaluation(.unfinished(progress))
        case .reservation: return Evaluation(.unfinished(progress), wrote: write.hasLogged)
        case .slice(let run):
            // What looks at applied state next has to find there what this slice wrote.
            let restsOn = run?.waitsForCommit == false ? 0 : write.restsOn
            return Evaluation(.unfinished(progress), restsOn: restsOn, wrote: write.hasLogged)
        case .blocked(let holder): return blocked(by: holder)
        case .conflict(let holder):
            guard let transaction = write.transaction else { preconditionFailure("only transactions have conflicts") }
            return try resolveConflict(of: transaction, request, with: holder, write.term, write.context, &retry)
        }
    }

    private func offload(
        _ purpose: WritePreparation.Purpose, for write: WriteOperation, _ request: GroupRequest, _ known: PreparedWrite
    ) -> Evaluation {
        let (term, transaction) = (write.term, write.transaction)
        let since =
            transaction.map { $0.recent.mark(at: $0.position) } ?? term.recent.keepAll(after: term.appliedPosition)
        let hasLongSearch = known.found[known.run?.next ?? 0]?.isLong == true
        let preparation = WritePreparation(
            engine: engine, overlay: transaction?.lend(),
            collection: (transaction == nil ? term.catalog : catalog)[request.collection], request: request,
            context: write.queryContext(of: request.body), since: since,
            recent: hasLongSearch && transaction == nil ? term.recent : nil, options: options, purpose: purpose,
            known: known)
        return Evaluation(.deferred(DeferredRead(.preparation(preparation), isLong: purpose.isLong)))
    }

    // MARK: - Shipments

    /// To be called for a write that is evaluated no more.
    package func endShipment(of write: PreparedWrite?) {
        if let shipment = write?.shipment, evaluator?.shipping?.shipment === shipment { evaluator?.shipping = nil }
    }

    /// Whether this replica leads, and has pieces of a write that failed, or of a former leader's.
    package var hasOrphanedPieces: Bool { evaluator.map { $0.catalog.hasPieces && $0.shipping == nil } ?? false }

    /// Puts the deletion of those into the open proposal.
    package func discardOrphanedPieces() {
        // Only a value that does not decode could fail.
        if hasOrphanedPieces { try? evaluator?.discardPieces() }
    }
}
