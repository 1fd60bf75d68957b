import CairnBase
import CairnControl
import CairnDatabase
import CairnProtocol
import CairnRaft
import CairnReplica
import CairnReplication
import CairnScheduling
import Logging
import NIOCore

/// The replicas that live on one event loop, and the Raft host under them.
///
/// Work that arrived in one turn of the loop is gathered and carried out together at the turn's end (``flush()``): one
/// log batch, one frame a peer.
///
/// - Note: not `Sendable`; its ``NodeLoop`` owns it.
final class HostedReplicas {
    /// Nil on a router, and once the replicas are closed.
    var host: GroupHost?
    let table = ReplicaTable()
    /// Whom the replicas on the node's other loops follow.
    var leadersOfSiblings: [GroupID: NodeID] = [:]
    /// Of what the groups do in the background.
    let backgroundPace = BackgroundPace()

    private let eventLoop: any EventLoop
    private let clock: LoopClock
    private let logger: Logger
    private var flushScheduled = false
    private var goesOnAfterOthers = false
    private var isFlushing = false

    init(eventLoop: any EventLoop, clock: LoopClock, logger: Logger) {
        self.eventLoop = eventLoop
        self.clock = clock
        self.logger = logger
    }

    // Safety: the owner is an actor whose executor is this loop, so every call is made on it.
    private var loop: NIOIsolatedEventLoop { eventLoop.assumeIsolatedUnsafeUnchecked() }

    // MARK: - Life

    /// Closes the tablets; nothing may use them afterwards.
    func close() {
        for group in table.groupsInOrder {
            do { try group.close() } catch {
                logger.error(
                    "a tablet did not close cleanly; its log is replayed at the next start",
                    metadata: ["group": "\(group.group.rawValue)", "reason": "\(error)"])
            }
        }
        table.removeAll()
        host = nil
    }

    // MARK: - What comes in

    /// Carries out a request to a group's replica on this loop.
    func execute(
        _ request: GroupRequest, in group: GroupID, completion: @escaping (Result<GroupReply, GroupFailure>) -> Void
    ) {
        // Writes wait for their turn in their group.
        if !request.operation.isWrite, clock.scheduler.mustDefer(in: Lane(request)) {
            return clock.scheduler.deferStep(in: Lane(request)) { [self] in start(request, in: group, completion) }
        }
        start(request, in: group, completion)
    }

    private func start(
        _ request: GroupRequest, in group: GroupID, _ completion: @escaping (Result<GroupReply, GroupFailure>) -> Void
    ) {
        switch table.execute(request, in: group, completion: completion) {
        case .notNeeded: break
        case .now where !isFlushing: flush()
        case .now, .atEndOfIteration: setNeedsFlush()
        }
    }

    /// Raft messages or a piece of a snapshot, already known to be for groups of this loop or for all.
    func receive(_ frame: ArraySlice<UInt8>, from peer: NodeID, over channel: PeerChannel) {
        let now = clock.nanoseconds
        clock.scheduler.beginWork(at: now)
        if let error = host?.receive(frame: frame, from: peer, over: channel, now: now) {
            logger.warning(
                "a peer's frame was refused", metadata: ["peer": "\(peer.rawValue)", "reason": "\(error)"])
        }
        clock.note(work: clock.nanoseconds &- now) { "a frame of \(frame.count) bytes from a peer" }
        setNeedsFlush()
    }

    func receive(_ messages: [PeerMessage]) {
        for message in messages { host?.receive(message, now: clock.nanoseconds) }
        setNeedsFlush()
    }

    /// A connection to a peer broke; what was under way on it is lost.
    func peerDisconnected(_ peer: NodeID) {
        host?.peerDisconnected(peer)
        setNeedsFlush()
    }

    /// A batch of the log is on the disk.
    func logPersisted(_ batch: UInt64) {
        host?.logPersisted(batch)
        setNeedsFlush()
    }

    /// Whom the node's replica takes for the leader, on whichever loop that lives.
    func leader(of group: GroupID) -> NodeID? { host?.leader(of: group) ?? leadersOfSiblings[group] }

    // MARK: - The end of a turn

    /// Sees to it that what has gathered is carried out at the end of this turn of the loop.
    func setNeedsFlush() {
        guard !flushScheduled, host != nil else { return }
        flushScheduled = true
        loop.execute { [self] in
            flushScheduled = false
            // Timers and other threads may ask for one flush after the other.
            if goesOnAfterOthers, clock.scheduler.isOverdue() { return }
            flush()
        }
    }

    func flush() {
        guard let host, !isFlushing else { return }
        isFlushing = true
        defer { isFlushing = false }
        // What the host applies has answers to give, which clients wait for: that is the second pass.
        for _ in 0..<2 {
            guard flushOnce(host) else { return }
            // More than a turn has time for: sockets and timers first.
            if clock.isSliceSpent { return goOnAfterOthers() }
        }
        setNeedsFlush()
    }

    /// - Returns: whether there is more to do.
    private func flushOnce(_ host: GroupHost) -> Bool {
        table.flushReplicas()
        let began = clock.nanoseconds
        let hasMore = table.flushHost(host)
        clock.note(work: clock.nanoseconds &- began) { "to replicate and apply what was written" }
        return hasMore
    }

    private func goOnAfterOthers() {
        guard !goesOnAfterOthers else { return }
        goesOnAfterOthers = true
        clock.scheduler.yield { [self] in
            goesOnAfterOthers = false
            flush()
        }
    }
}
