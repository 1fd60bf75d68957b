import CairnBase
import CairnProtocol
import CairnStorage
import Synchronization

/// The log entries of one term on their way from the evaluator to the tablet: the batch that is open, the proposals
/// that are closed and not taken, and all that are not applied yet.
///
/// - Invariant: positions count the proposals from 1 without gaps, and versions ascend with them.
struct ProposalQueue {
    private struct InFlight {
        let position: TipPosition
        /// What it writes, as it was before it was packed, so that its leader need not unpack it.
        var payload: ProposalPayload
        let byteCount: Int
        /// Of one in pieces, until it is taken. The payload's batch is only its tail meanwhile.
        var packing: Packing?
        /// Of one in pieces that has very many writes.
        let sorting: WorkDoneOnce<UnpackedEntry>?

        var version: Version { payload.version }
    }

    /// Joins and compresses a proposal's pieces, once, on any thread.
    final class Packing: Sendable {
        private let joining: WorkDoneOnce<(payload: ProposalPayload, plain: [UInt8])>
        private let pieces: PiecedBatch
        private let shipped: [ShippedValue]
        private let packed = Mutex<(payload: ProposalPayload, bytes: [UInt8])?>(nil)

        init(_ header: ProposalPayload, _ pieces: PiecedBatch, _ shipped: [ShippedValue]) {
            (self.pieces, self.shipped) = (pieces, shipped)
            joining = WorkDoneOnce {
                var payload = header
                let plain = payload.join(pieces)
                return (payload, plain)
            }
        }

        /// What another thread may do while this is joined and compressed.
        func sorting(at version: Version, above writesMax: Int) -> WorkDoneOnce<UnpackedEntry>? {
            guard pieces.count > writesMax else { return nil }
            return WorkDoneOnce { [pieces, joining] in
                let sorted = SortedBatch(pieces, at: version)
                return UnpackedEntry(joining.outcome().payload, sortsAbove: writesMax, ahead: sorted)
            }
        }

        var isDone: Bool { packed.withLock { $0 != nil } }

        @discardableResult
        func run() -> (payload: ProposalPayload, bytes: [UInt8]) {
            if let done = packed.withLock({ $0 }) { return done }
            let (payload, plain) = joining.outcome()
            let bytes = payload.encoded(pieces, plain: plain, without: shipped)
            packed.withLock { $0 = (payload, bytes) }
            return (payload, bytes)
        }
    }

    /// A value of so many bytes stays out of the open batch until that is packed.
    private let longValueBytes: Int
    /// A document of so many bytes is in an entry once, however many clients change it while the batch is open.
    private var replacedBytesMin: Int { longValueBytes >> 8 }
    private let writesAppliedAtOnce: Int
    /// What the next proposal writes.
    var batch = PiecedBatch()
    var batchTouchesCatalog = false
    /// Those that it stores, in its order.
    var descriptors: [CollectionDescriptor] = []
    /// Those of its values that have gone ahead.
    var shipped: [ShippedValue] = []
    /// The position of the open batch.
    private(set) var openPosition: TipPosition = 1
    private(set) var appliedPosition: TipPosition = 0
    /// The versions of the last applied proposals, each at its position modulo their count. Answers are given soon
    /// after their entries are applied, but not always before the next ones are.
    private var appliedVersions = [Version](repeating: .zero, count: 256)
    /// Closed and not applied, oldest first.
    private var inFlight: [InFlight] = []
    private var inFlightBytes = 0
    /// So many of the last of them are not taken.
    private var closedCount = 0

    init(_ options: GroupDatabaseOptions) {
        (longValueBytes, writesAppliedAtOnce) = (options.bytesCopiedAtOnce, options.writesAppliedAtOnce)
    }

    @inline(__always)
    mutating func put(_ key: [UInt8], _ value: ArraySlice<UInt8>) {
        if value.count >= longValueBytes {
            batch.put(key, sharing: value)
        } else if value.count >= replacedBytesMin, KeySpace.isRecord(key) {
            batch.replace(key, with: value)
        } else {
            batch.tail.put(key, value)
        }
    }

    /// The position that an answer rests on which has seen everything so far; zero when nothing is under way.
    var lastPosition: TipPosition { batch.isEmpty ? inFlight.last?.position ?? 0 : openPosition }

    /// Bytes that are written and not applied.
    var byteCount: Int { inFlightBytes + batch.byteCount }

    var hasClosed: Bool { closedCount > 0 }

    /// The version of the oldest proposal that is closed and not applied.
    var firstVersion: Version? { inFlight.first?.version }

    /// The last such proposal at or below `version`.
    func last(atOrBelow version: Version) -> (version: Version, position: TipPosition)? {
        inFlight.last { $0.version <= version }.map { ($0.version, $0.position) }
    }

    /// Ends the open batch: what follows belongs to the next log entry.
    mutating func close(at version: Version, ceiling: Version) {
        var payload = ProposalPayload(
            version: version, ceiling: ceiling, touchesCatalog: batchTouchesCatalog, batch: batch.tail)
        swap(&payload.descriptors, &descriptors)
        let packing = batch.isWhole ? nil : Packing(payload, batch, shipped)
        inFlight.append(
            InFlight(
                position: openPosition, payload: payload, byteCount: batch.byteCount, packing: packing,
                sorting: packing?.sorting(at: version, above: writesAppliedAtOnce)))
        closedCount += 1
        inFlightBytes += batch.byteCount
        openPosition += 1
        batch = PiecedBatch()
        batchTouchesCatalog = false
        // This entry deletes their pieces.
        shipped = []
    }

    /// What ``takeClosed()`` would have to do, if that takes long.
    var nextPacking: Packing? {
        guard hasClosed, let packing = inFlight[inFlight.count - closedCount].packing else { return nil }
        return packing.isDone ? nil : packing
    }

    var nextSorting: WorkDoneOnce<UnpackedEntry>? { hasClosed ? inFlight[inFlight.count - closedCount].sorting : nil }

    func sorting(at version: Version) -> WorkDoneOnce<UnpackedEntry>? {
        inFlight.first { $0.version == version }?.sorting
    }

    mutating func takeClosed() -> Proposal? {
        guard hasClosed else { return nil }
        let place = inFlight.count - closedCount
        closedCount -= 1
        let packed = inFlight[place].packing.take()?.run()
        if let packed { inFlight[place].payload = packed.payload }
        return Proposal(
            payload: packed?.bytes ?? inFlight[place].payload.encoded(), version: inFlight[place].version,
            position: inFlight[place].position)
    }

    /// The proposal with that version, if it is taken and not applied.
    func written(at version: Version) -> ProposalPayload? {
        for place in 0..<inFlight.count - closedCount where inFlight[place].version == version {
            return inFlight[place].payload
        }
        return nil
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
        appliedVersions[Int(appliedPosition) % appliedVersions.count] = version
        return true
    }

    /// Nil unless that proposal was applied lately.
    func appliedVersion(at position: TipPosition) -> Version? {
        guard position > 0, position <= appliedPosition, appliedPosition - position < appliedVersions.count else {
            return nil
        }
        return appliedVersions[Int(position) % appliedVersions.count]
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
        precondition(closedCount <= inFlight.count, "a proposal was applied before it was taken")
    }
}
