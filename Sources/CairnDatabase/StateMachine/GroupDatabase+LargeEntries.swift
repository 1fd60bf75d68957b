import CairnProtocol
import CairnStorage

/// A large log entry, with all that is costly about applying it done.
package struct UnpackedEntry: Sendable {
    let payload: ProposalPayload
    let sorted: SortedBatch?
    /// Those of its writes that the database itself takes notice of.
    let noted: WriteBatch

    /// - Parameter ahead: its batch, if that is sorted already.
    init(_ payload: ProposalPayload, sortsAbove writesMax: Int, ahead: SortedBatch? = nil) {
        var payload = payload
        if payload.touchesCatalog, payload.descriptors.isEmpty {
            // One that does not decode is reported when the entry is applied.
            payload.descriptors = (try? Catalog.descriptors(in: payload.batch)) ?? []
        }
        self.payload = payload
        guard payload.batch.count > writesMax else {
            (sorted, noted) = (nil, payload.batch)
            return
        }
        sorted = ahead ?? SortedBatch(payload.batch, at: payload.version)
        noted = payload.batch.writes { CollectionID($0) == .system || CollectionID($0) == CollectionTotals.markOwner }
    }
}

// What a host may have other threads do ahead. Whatever it leaves undone is done when the entry is taken or applied.
extension GroupDatabase {
    /// Closes the open batch as ``takeProposal(nowMilliseconds:)`` would; nil when the rest of that is soon done.
    package func packingOfNextProposal(nowMilliseconds: UInt64) -> (@Sendable () -> Void)? {
        guard let packing = evaluator?.nextPacking(nowMilliseconds: nowMilliseconds) else { return nil }
        return { packing.run() }
    }

    /// Sorts the writes of the proposal that is to be packed; nil when they are few. Done while the entry is packed and
    /// replicated, it is not waited for after the commit.
    package var sortingOfNextProposal: (@Sendable () -> Void)? {
        guard let sorting = evaluator?.proposals.nextSorting else { return nil }
        return { _ = sorting.outcome() }
    }

    /// Nil when the committed entry is soon applied as it is.
    package func unpacking(of bytes: ArraySlice<UInt8>, term: UInt64) -> (@Sendable () -> UnpackedEntry?)? {
        guard ProposalPayload.batchByteCount(of: bytes) >= options.bytesCopiedAtOnce else { return nil }
        let (own, writesMax) = (ownProposal(bytes, term: term), options.writesAppliedAtOnce)
        if let own, own.batch.count <= writesMax { return nil }
        if let own, let sorting = evaluator?.proposals.sorting(at: own.version) { return { sorting.outcome() } }
        return { [engine] in
            let payload = own ?? (try? ProposalPayload(decoding: bytes, filler: engine.appendPieces))
            return payload.map { UnpackedEntry($0, sortsAbove: writesMax) }
        }
    }

    /// Whether that work reads what the entries before this one write, so that it has to wait until they are applied.
    package func unpackingReadsTablet(_ bytes: ArraySlice<UInt8>) -> Bool { ProposalPayload.hasGaps(bytes) }

    /// Tells the engine how much of a batch that it has been given is pieces.
    func notePieces(in batch: WriteBatch) {
        batch.forEach { operation in
            guard case .put(let key, let value) = operation, case .piece = SystemKey(key) else { return }
            engine.noteTransient(value.count)
        }
    }

    /// Decodes the entry that is to be applied next.
    func decode(_ bytes: ArraySlice<UInt8>) throws(DatabaseError) -> ProposalPayload {
        do { return try ProposalPayload(decoding: bytes, filler: engine.appendPieces) } catch {
            note(error)
            throw error
        }
    }

    /// A leader has what it wrote itself.
    func ownProposal(_ bytes: ArraySlice<UInt8>, term: UInt64) -> ProposalPayload? {
        guard let evaluator, evaluator.tip.term == term else { return nil }
        return ProposalPayload.version(of: bytes).flatMap(evaluator.written(at:))
    }
}
