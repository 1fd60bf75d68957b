import CairnStorage

/// The log entries of one term on their way from the evaluator to the tablet: the batch that is open, the proposals
/// that are closed and not taken, and all that are not applied yet.
///
/// - Invariant: positions count the proposals from 1 without gaps, and versions ascend with them.
struct ProposalQueue {
    private struct InFlight {
        let position: TipPosition
        /// What it writes, as it was before it was packed, so that its leader need not unpack it.
        let payload: ProposalPayload

        var version: Version { payload.version }
        var byteCount: Int { payload.batch.byteCount }
    }

    /// What the next proposal writes.
    var batch = WriteBatch()
    var batchTouchesCatalog = false
    /// The position of the open batch.
    private(set) var openPosition: TipPosition = 1
    private(set) var appliedPosition: TipPosition = 0
    /// Closed and not taken, oldest first.
    private var closed: [Proposal] = []
    /// Closed and not applied, oldest first.
    private var inFlight: [InFlight] = []
    private var inFlightBytes = 0

    /// The position that an answer rests on which has seen everything so far; zero when nothing is under way.
    var lastPosition: TipPosition { batch.isEmpty ? inFlight.last?.position ?? 0 : openPosition }

    /// Bytes that are written and not applied.
    var byteCount: Int { inFlightBytes + batch.byteCount }

    var hasClosed: Bool { !closed.isEmpty }

    /// The version of the oldest proposal that is closed and not applied.
    var firstVersion: Version? { inFlight.first?.version }

    /// The last such proposal at or below `version`.
    func last(atOrBelow version: Version) -> (version: Version, position: TipPosition)? {
        inFlight.last { $0.version <= version }.map { ($0.version, $0.position) }
    }

    /// Ends the open batch: what follows belongs to the next log entry.
    mutating func close(at version: Version, ceiling: Version) {
        let payload = ProposalPayload(
            version: version, ceiling: ceiling, touchesCatalog: batchTouchesCatalog, batch: batch)
        closed.append(Proposal(payload: payload.encoded(), version: version, position: openPosition))
        inFlight.append(InFlight(position: openPosition, payload: payload))
        inFlightBytes += batch.byteCount
        openPosition += 1
        batch = WriteBatch()
        batchTouchesCatalog = false
    }

    mutating func takeClosed() -> Proposal? { closed.isEmpty ? nil : closed.removeFirst() }

    /// The proposal that is to be applied next, if it has that version.
    func written(at version: Version) -> ProposalPayload? {
        guard let first = inFlight.first, first.version == version else { return nil }
        return first.payload
    }

    /// Notes that the entry with that version was applied here.
    ///
    /// - Returns: false when it was none of this term's.
    mutating func applied(version: Version) -> Bool {
        guard let first = inFlight.first else { return false }
        // Entries of this term are applied in the order in which they were taken, and no other leader's lie between.
        precondition(first.version == version, "applied \(version) while \(first.version) was to come")
        inFlight.removeFirst()
        inFlightBytes -= first.byteCount
        appliedPosition = first.position
        return true
    }

    /// Traps unless the invariant holds, with all versions above what is applied and none above the clock.
    func checkInvariants(applied: Version, clock: Version) {
        var (position, version) = (appliedPosition, applied)
        for proposal in inFlight {
            precondition(proposal.position == position + 1, "proposal \(proposal.position) follows \(position)")
            precondition(proposal.version > version, "a proposal at \(proposal.version) follows one at \(version)")
            (position, version) = (proposal.position, proposal.version)
        }
        precondition(openPosition == position + 1, "the open batch is at \(openPosition), after \(position)")
        precondition(inFlight.isEmpty || version <= clock, "the clock is at \(clock), behind \(version)")
        precondition(inFlightBytes == inFlight.reduce(0) { $0 + $1.byteCount }, "\(inFlightBytes) bytes are miscounted")
        precondition(
            closed.lazy.map(\.position).elementsEqual(inFlight.suffix(closed.count).lazy.map(\.position)),
            "proposals were taken out of their order")
    }
}
