import CairnBase
public import CairnFiles
public import CairnRaft
public import CairnStorage

/// Hosts all groups of one event loop.
///
/// It reads no clock, opens no socket and starts no thread: time comes with ``tick(now:)`` and
/// ``receive(frame:from:over:now:)`` (monotonic nanoseconds), frames leave through a ``PeerTransport``, log batches through a
/// ``LogSink``, and a shell drives it:
///
/// 1. calls what came in: ``receive(frame:from:over:now:)``, ``propose(_:in:)``, ``readIndex(_:completion:)``,
///    ``logPersisted(_:)``, and ``tick(now:)`` every few milliseconds;
/// 2. calls ``flush()`` once at the end of the loop's turn. It drains every group that has something to do: one log batch for
///    all of them, one frame for each peer, committed entries to their state machines, answers to reads.
///
/// A leader's entries leave for its followers while the log thread writes them. Votes and acknowledgements wait inside
/// the core until ``logPersisted(_:)``. A follower hears of commits together with new entries, and applies the former
/// while the log thread writes the latter.
///
/// - Invariant: everything is called on the loop's thread, and nothing is called back outside of the calls above.
/// - Invariant: after ``failure`` is set no frame leaves and no entry is applied.
public final class GroupHost {
    public let node: NodeID
    let options: GroupHostOptions
    let log: SharedLog
    let logPipeline: LogPipeline
    let links: PeerLinks
    let fileSystem: any FileSystem
    /// The directory that holds `GROUP/tablet`; snapshots on their way live beside the tablet.
    let directory: String

    /// Hears once of the failure that ends this host; the process must end.
    public var onFailure: ((ReplicationError) -> Void)?
    /// Hears of a group that stops on this node while the others go on.
    public var onGroupFailure: ((ReplicationError) -> Void)?
    /// Hears when the disk has become short of space, and when it is not any more.
    public var onSpaceChange: ((DiskSpace) -> Void)?
    /// How much room the disk has.
    public internal(set) var space: DiskSpace
    /// Whether the loop has worked for so long that the rest has to wait for its next turn; a shell with a clock says
    /// so.
    public var isSliceSpent: () -> Bool = { false }
    /// Whether all peers can read the promise in an answer to a heartbeat. Older ones would refuse the frame.
    public var peersReadPromises: Bool {
        get { links.peersReadPromises }
        set { links.peersReadPromises = newValue }
    }
    /// Whether this node should not lead: it hands its offices over, and declines those that it is offered.
    public var declinesOffices = false {
        didSet {
            guard declinesOffices != oldValue else { return }
            for replica in replicas where replica.failure == nil {
                replica.core.setDeclinesOffice(declinesOffices)
                replica.nextTransferAttempt = 0
                markDirty(replica)
            }
        }
    }
    /// Whether the last ``flush()`` left something for the next turn.
    public var hasMore: Bool { !dirty.isEmpty }
    /// Why this host does nothing any more; nil while it works.
    public private(set) var failure: ReplicationError?
    /// Batches that were given to the log and are not on the disk yet.
    public var logBatchesInFlight: Int { logPipeline.inFlightCount }
    public internal(set) var statistics = GroupHostStatistics()

    /// The time of the latest call that brought one.
    var now: UInt64
    private var lastTick: UInt64
    var replicas: [Replica] = []
    var index = GroupIndex()
    /// Groups that were refused at ``add(group:voters:preferredLeader:stateMachine:)``, with the reason.
    var refused: [GroupID: ReplicationError] = [:]
    var lost = LostReplicas()
    /// Replicas that are awake or have something else to see to.
    var active: [Replica] = []
    /// The last of the others that had its turn.
    var nextQuiet = 0
    private var dirty: [Replica] = []
    private var draining: [Replica] = []
    private var isFlushing = false
    /// Replicas whose committed entries are applied once this flush has sent its frames and its batch.
    var applyingLast: [Replica] = []

    /// The log has not answered for longer than it may.
    var isLogStalled = false
    private var logPatienceEnds: UInt64 = 0
    var isShuttingDown = false

    var nextSpaceReading: UInt64 = 0
    var nextPurge: UInt64 = 0
    var nextMaintenance: UInt64 = 0
    /// Where the files of snapshots are synced; nil for on the loop.
    public var background: (any BackgroundExecutor)?
    private(set) lazy var outgoingSnapshots = OutgoingSnapshots(self, seed: seed)
    var incomingSnapshots: IncomingSnapshots { IncomingSnapshots(self) }
    private let seed: UInt64
    private var generator: UInt64

    /// - Parameters:
    ///   - directory: the node's directory of groups.
    ///   - seed: differs for each start of each node; the spread of election timeouts comes from it.
    ///   - now: monotonic nanoseconds, as for ``tick(now:)``.
    /// - Throws: ``ReplicationError`` with code `invalidConfiguration`.
    public init(
        node: NodeID, log: SharedLog, sink: any LogSink, transport: any PeerTransport, fileSystem: any FileSystem,
        directory: String, options: GroupHostOptions, seed: UInt64, now: UInt64
    ) throws(ReplicationError) {
        self.node = node
        self.log = log
        logPipeline = LogPipeline(sink: sink)
        self.fileSystem = fileSystem
        self.directory = directory
        self.options = try options.validated()
        space = DiskSpace(reserveBytes: options.spaceReserveBytes)
        self.generator = seed
        self.seed = seed
        links = PeerLinks(node: node, hostNumber: seed, transport: transport, options: self.options)
        self.now = now
        lastTick = now
    }

    /// The groups that are hosted and work, in the order in which they were added.
    public var groups: [GroupID] { replicas.map(\.group) }

    // MARK: Input

    /// Lets time pass: election timers, heartbeats, snapshots, purges, watchdogs. To be called every 10 to 50 ms.
    public func tick(now: UInt64) {
        self.now = max(self.now, now)
        // Since the last tick: messages bring the time too.
        let elapsed = self.now - lastTick
        lastTick = self.now
        guard failure == nil else { return }
        watchSpace()
        watchDamage()
        watchLog()
        exchangeSigns(elapsed: elapsed)
        let holdsStill = isLogStalled || isShuttingDown || space.state == .exhausted
        tickQuiet(elapsed: elapsed)
        for replica in active where replica.failure == nil {
            // Who may not lead does not campaign; a leader goes on until it has handed over.
            if holdsStill, !replica.role.isLeader { continue }
            replica.core.tick(now: now)
            if replica.hasReady { markDirty(replica) }
        }
        requestRemovalOfLost()
        outgoingSnapshots.refillBudget(elapsed: elapsed)
        for replica in active where replica.failure == nil {
            outgoingSnapshots.tick(replica)
            incomingSnapshots.tick(replica)
        }
        if now >= nextMaintenance {
            nextMaintenance = now + 100_000_000
            maintain()
        }
    }

    /// Takes one frame off a peer connection, whose messages are all for groups of this host.
    ///
    /// - Returns: why the frame was refused, nil when it was not. Close the connection then: what follows on it cannot
    ///   be trusted.
    @discardableResult
    public func receive(
        frame: ArraySlice<UInt8>, from sender: NodeID, over channel: PeerChannel, now: UInt64
    ) -> PeerCodecError? {
        self.now = max(self.now, now)
        do {
            let frame = try PeerCodec.open(frame, cluster: options.cluster, from: sender, to: node)
            for message in try frame.messages() { try take(message) }
            return nil
        } catch {
            statistics.refusedFrames += 1
            return error
        }
    }

    /// Takes one message of a frame that the shell opened and split over several hosts.
    @discardableResult
    public func receive(_ message: PeerMessage, now: UInt64) -> PeerCodecError? {
        self.now = max(self.now, now)
        do {
            try take(message)
            return nil
        } catch {
            statistics.refusedFrames += 1
            return error
        }
    }

    private func take(_ message: PeerMessage) throws(PeerCodecError) {
        guard failure == nil else { return }
        let isKnown = links.contains(message.sender)
        if message.group == .node {
            if message.bytes == [BusySign.kind] { return excuse(message.sender) }
            return take(try NodeSign(decoding: message.bytes), from: message.sender)
        }
        if isKnown, lost.log(of: message.group) != nil { return try lost.take(message, to: node) }
        guard let replica = index[message.group], replica.failure == nil, isKnown else {
            statistics.unknownMessages += 1
            return
        }
        guard let kind = message.bytes.first else { throw PeerCodecError(.malformed, "an empty message") }
        if kind >= SnapshotMessage.firstKind {
            take(try SnapshotMessage(decoding: message.bytes), from: message.sender, in: replica)
            markDirty(replica)
            return
        }
        let decoded = try RaftMessageCodec.decode(message.bytes, from: message.sender, to: node)
        if isLogStalled || isShuttingDown, case .timeoutNow = decoded.kind { return }
        if isUnwelcome(decoded, to: replica) { return }
        if case .logLost = decoded.kind { replica.mayBeMisplaced = true }
        replica.core.step(decoded, now: now)
        markDirty(replica)
        if let through = replica.core.lostThrough { forsake(replica, acknowledgedThrough: through) }
    }

    private func take(_ message: SnapshotMessage, from peer: NodeID, in replica: Replica) {
        switch message {
        case .begin(let transfer, let metadata, let files, let keys):
            incomingSnapshots.begin(transfer, metadata, files, keys, from: peer, in: replica)
        case .chunk(let transfer, let file, let offset, let position, let checksum, let bytes):
            incomingSnapshots.accept(transfer, from: peer, in: replica) { receiver throws(FileError) in
                try receiver.accept(file: file, offset: offset, position: position, checksum: checksum, bytes, now: now)
            }
        case .cancel(let transfer):
            if replica.receiver(of: transfer, from: peer) != nil { incomingSnapshots.discard(of: replica) }
        case .progress(let transfer, let position):
            outgoingSnapshots.takeProgress(position, of: transfer, from: peer, in: replica)
        case .finished(let transfer, let outcome):
            outgoingSnapshots.takeOutcome(outcome, of: transfer, from: peer, in: replica)
        }
    }

    /// A connection to `peer` broke, so that frames on their way may be lost: leaders probe it before they send it more.
    public func peerDisconnected(_ peer: NodeID) {
        guard failure == nil else { return }
        for replica in replicas where replica.failure == nil && replica.role.isLeader {
            replica.core.reportUnreachable(peer)
            markDirty(replica)
        }
    }

    /// The log has made a batch durable, and all batches before it.
    public func logPersisted(_ batch: UInt64) {
        guard failure == nil else { return }
        while let tickets = logPipeline.takeTickets(through: batch) {
            for ticket in tickets where ticket.replica.failure == nil {
                if let last = ticket.receipt.last { ticket.replica.log.persisted(through: last) }
                ticket.replica.core.persisted(ticket.receipt)
                markDirty(ticket.replica)
            }
        }
        if logPipeline.inFlightCount == 0 { isLogStalled = false }
    }

    /// The log could not make a batch durable. The host stops: what the disk holds is unknown until the next start.
    public func logFailed(_ batch: UInt64, _ error: some Error) {
        stop(ReplicationError(.logFailed, "\(error)"))
    }

    func stop(_ error: ReplicationError) {
        guard failure == nil else { return }
        failure = error
        for replica in replicas { replica.reads.failAll(with: .unavailable) }
        onFailure?(error)
    }

    // MARK: Proposals

    /// Appends an entry to the group's log, to be replicated from the next ``flush()`` on.
    ///
    /// The outcome is known when the state machine is given the entry at this index: it is this one if the term matches,
    /// else it never happened. When the role is lost before, the outcome is unknown until then.
    public func propose(_ payload: [UInt8], in group: GroupID) throws(GroupProposalError) -> LogPosition {
        let replica = try workingReplica(group)
        guard space.state != .exhausted else { throw .outOfSpace }
        guard !isLogStalled, !isShuttingDown || !replica.hasPeers else { throw .unavailable }
        do {
            let position = try replica.core.propose(payload[...])
            markDirty(replica)
            return position
        } catch {
            throw GroupProposalError(error)
        }
    }

    private func workingReplica(_ group: GroupID) throws(GroupProposalError) -> Replica {
        guard failure == nil, let replica = index[group], replica.failure == nil else { throw .unavailable }
        return replica
    }

    // MARK: Linearizable reads

    /// The index that a linearizable read may be answered at, given at once under a leader's lease.
    ///
    /// The read is linearizable once ``appliedIndex(of:)`` has reached it, which it has after a ``flush()``.
    ///
    /// - Parameter now: read from the clock for this call, never remembered: the process may have stood still since.
    /// - Returns: nil when this replica does not lead, or cannot be sure that it still does; use
    ///   ``readIndex(_:completion:)`` then.
    public func leaseReadIndex(_ group: GroupID, now: UInt64) -> LogIndex? {
        guard failure == nil, let replica = index[group], replica.failure == nil else { return nil }
        return replica.leaseReadIndex(now: now)
    }

    /// Confirms with a majority that this replica leads, and completes once what was committed when the call was made
    /// is applied here.
    ///
    /// Reads that come while a round is under way share the next one. The completion is called exactly once, from a
    /// later ``flush()`` or ``tick(now:)`` or, when the answer is known, at once.
    public func readIndex(
        _ group: GroupID, completion: @escaping (Result<LogIndex, GroupReadError>) -> Void
    ) {
        guard failure == nil, !isLogStalled, let replica = index[group], replica.failure == nil else {
            completion(.failure(.unavailable))
            return
        }
        guard replica.core.role == .leader else {
            completion(.failure(.notLeader(leader: replica.core.leader)))
            return
        }
        replica.reads.add(at: now, completion: completion)
        markDirty(replica)
    }

    /// Has the group's followers learn at once of what commits: one of them is about to answer a read that must see it.
    public func announceCommits(of group: GroupID) {
        guard failure == nil, let replica = index[group], replica.failure == nil else { return }
        replica.core.announceCommits()
        markDirty(replica)
    }

    // MARK: Flush

    func markDirty(_ replica: Replica) {
        guard !replica.isDirty else { return }
        replica.isDirty = true
        dirty.append(replica)
    }

    /// Carries out what the groups decided since the last call. To be called once at the end of a loop's turn.
    ///
    /// State machines and completions that it calls may propose and read; that is carried out within the same call.
    /// What there is no time for in this turn is left, see ``hasMore``.
    public func flush() {
        guard failure == nil, !isFlushing else { return }
        isFlushing = true
        defer { isFlushing = false }
        var postponed: [Replica] = []
        var passedOver: [Replica] = []
        var hasServedBehind = false
        while !dirty.isEmpty {
            swap(&dirty, &draining)
            for replica in draining {
                if replica.hasSpentSlice {
                    replica.hasSpentSlice = false
                    replica.isBehind = true
                    postponed.append(replica)
                    continue
                }
                if replica.isBehind {
                    // After a restart all groups have much to apply: they take turns, at least one in each.
                    if hasServedBehind, isSliceSpent() {
                        passedOver.append(replica)
                        continue
                    }
                    hasServedBehind = true
                    replica.isBehind = false
                }
                replica.isDirty = false
                drain(replica)
                updateActivity(of: replica)
            }
            draining.removeAll(keepingCapacity: true)
            guard dirty.isEmpty, !applyingLast.isEmpty else { continue }
            dispatch()
            applyLast()
        }
        dirty = passedOver + postponed
        dispatch()
    }

    /// Sends what has gathered to the peers and to the log.
    private func dispatch() {
        guard failure == nil else { return }
        // The frames first: their way is longer than that to the own disk.
        links.finishFrames()
        if logPipeline.submit(at: now) { statistics.logBatches += 1 }
    }

    // MARK: Watchdog

    /// A disk that does not answer costs the node its leaderships, so that clients go on elsewhere.
    ///
    /// A follower is asked to take over first, which takes a round trip; where nobody can, or nobody has within an election
    /// timeout, the leader gives up its office without an heir.
    private func watchLog() {
        guard let since = logPipeline.waitsSince, now > since, now - since > options.logStallNanoseconds else { return }
        // A full disk answers, and reads need none of it: see `watchSpace`.
        guard !log.isOutOfSpace else { return isLogStalled = false }
        if !isLogStalled {
            isLogStalled = true
            statistics.logStalls += 1
            logPatienceEnds = now + options.raft.electionTimeout.nanoseconds
        }
        for replica in replicas where replica.failure == nil && replica.role.isLeader && replica.hasPeers {
            let mayWait = now < logPatienceEnds
            if !mayWait || (try? replica.core.transferLeadership(to: nil)) == nil { replica.core.stepDown(now: now) }
            markDirty(replica)
        }
    }

    /// Whether everything handed to the log has come back.
    var isLogIdle: Bool { logPipeline.inFlightCount == 0 && !logPipeline.hasUnsubmitted }

    func nextSeed() -> UInt64 {
        // SplitMix64's step: neighbouring groups get unrelated seeds.
        generator &+= 0x9E37_79B9_7F4A_7C15
        var mixed = generator
        mixed = (mixed ^ (mixed >> 30)) &* 0xBF58_476D_1CE4_E5B9
        mixed = (mixed ^ (mixed >> 27)) &* 0x94D0_49BB_1331_11EB
        return mixed ^ (mixed >> 31)
    }
}

/// Counts since the start of a host, for metrics.
public struct GroupHostStatistics: Hashable, Sendable {
    /// Frames or messages that were damaged, forged or of another version.
    public var refusedFrames: UInt64 = 0
    /// Messages for groups that this host does not have, or from nodes that it does not know.
    public var unknownMessages: UInt64 = 0
    /// Log batches submitted.
    public var logBatches: UInt64 = 0
    /// Times that the log did not answer within the bound.
    public var logStalls: UInt64 = 0
    /// Entries given to state machines.
    public var entriesApplied: UInt64 = 0
    public var snapshotsSent: UInt64 = 0
    public var snapshotsInstalled: UInt64 = 0
}

extension Duration {
    /// Whole nanoseconds; the durations of options are below centuries.
    var nanoseconds: UInt64 {
        UInt64(components.seconds) * 1_000_000_000 + UInt64(components.attoseconds / 1_000_000_000)
    }
}

extension GroupProposalError {
    init(_ error: ProposalError) {
        switch error {
        case .notLeader(let leader): self = .notLeader(leader: leader)
        case .entryTooLarge(let bytes, let limit): self = .tooLarge(bytes: bytes, limit: limit)
        case .transferring, .uncommittedTailFull, .termNotEstablished, .configurationPending, .invalidConfiguration,
            .notCaughtUp:
            self = .busy
        }
    }
}
