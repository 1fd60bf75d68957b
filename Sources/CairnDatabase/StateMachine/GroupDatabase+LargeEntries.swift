import CairnProtocol
import CairnStorage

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
        let (own, writesMax) = (evaluator?.ownProposal(bytes, term: term), options.writesAppliedAtOnce)
        if let own, own.batch.count <= writesMax { return nil }
        if let own, let sorting = evaluator?.proposals.sorting(at: own.version) { return { sorting.outcome() } }
        return { [engine] in
            let payload = own ?? (try? ProposalPayload(decoding: bytes, filler: engine.appendPieces))
            return payload.map { UnpackedEntry($0, sortsAbove: writesMax) }
        }
    }

    /// Whether that work reads what the entries before this one write, so that it has to wait until they are applied.
    package func unpackingReadsTablet(_ bytes: ArraySlice<UInt8>) -> Bool { ProposalPayload.hasGaps(bytes) }
}
