import CairnBase
import CairnControl
import CairnDatabase
import CairnProtocol
import CairnQuery
import CairnRaft
import CairnReplica
import CairnReplication
import CairnScheduling
import CairnStorage
import Logging
import NIOCore

/// The replicas that live on one event loop, and the Raft host under them.
///
/// Work that arrived in one loop iteration is gathered and carried out together at its end (``flush()``): one log
/// batch, one frame a peer.
///
/// - Note: not `Sendable`; its ``NodeLoop`` owns it.
final class HostedReplicas {
    /// Nil on a router, and once the replicas are closed.
    private(set) var host: GroupHost?
    let table = ReplicaTable()
    /// Whom the replicas on the node's other loops follow.
    var leadersOfSiblings: [GroupID: NodeID] = [:]
    /// Of what the groups do in the background.
    let backgroundThrottle = BackgroundThrottle()
    /// `ttlMonitorSleepSecs`.
    var expirySleepSeconds: Int {
        didSet { for group in table.groupsInOrder { group.setExpirySleep(seconds: expirySleepSeconds) } }
    }

    private let eventLoop: any EventLoop
    private let clock: LoopClock
    private let logger: Logger
    private var flushScheduled = false
    private var goesOnAfterOthers = false
    private var isFlushing = false

    init(eventLoop: any EventLoop, clock: LoopClock, shared: NodeShared) {
        self.eventLoop = eventLoop
        self.clock = clock
        logger = shared.logger
        expirySleepSeconds = shared.configuration.expirySleepSeconds
    }

    // Safety: the owner is an actor whose executor is this loop, so every call is made on it.
    private var loop: NIOIsolatedEventLoop { eventLoop.assumeIsolatedUnsafeUnchecked() }

    // MARK: - Life

    func open(on host: GroupHost) {
        self.host = host
        host.isSliceSpent = { [clock] in clock.isSliceSpent }
        host.onGroupFailure = { [logger] error in
            logger.error("a replica has trouble", metadata: ["reason": "\(error)"])
        }
        host.onSpaceChange = { [logger] space in
            let metadata: Logger.Metadata = [
                "free": "\(space.freeBytes)", "reserve": "\(space.reserveBytes)", "state": "\(space.state)",
            ]
            if space.state == .ample {
                logger.notice("the disk has room again, writes go on", metadata: metadata)
            } else {
                logger.error("the disk is nearly full: deletes are taken, if anything", metadata: metadata)
            }
        }
    }

    /// Tells the groups the time, and ends the process if the host has failed.
    func tick(now: UInt64) {
        guard let host else { return }
        let stalls = host.statistics.logStalls
        host.tick(now: now)
        if host.statistics.logStalls != stalls {
            logger.warning("a write to the Raft log takes too long, the node gives its leaderships away")
        }
        flush()
        if let failure = host.failure {
            logger.critical("the node cannot go on", metadata: ["reason": "\(failure)"])
            fatalExit()
        }
    }

    /// Hands every leadership to another node; true once there is none left.
    func drain() -> Bool {
        guard let host else { return true }
        host.beginShutdown()
        setNeedsFlush()
        return host.isDrained
    }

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

    // MARK: - Tablets

    /// Begins to write what the tablets hold in memory to tables.
    func flushMemtables() { for group in table.groupsInOrder { group.advanceDurability() } }

    /// The engines of the replicas on this loop.
    var engines: [Engine] { table.groupsInOrder.map(\.database.engine) }

    /// The engines that have some of a collection, and its number.
    func engines(of name: String, in database: String) -> [(engine: Engine, collection: CollectionID)] {
        table.groupsInOrder.flatMap { group in
            // One that was replaced has the same name for a while.
            group.database.descriptors.filter { $0.name.hasBytes(of: name) && $0.database.hasBytes(of: database) }
                .map { (group.database.engine, $0.id) }
        }
    }

    // MARK: - What comes in

    /// Carries out a request to a group's replica on this loop.
    func execute(
        _ request: GroupRequest, in group: GroupID, completion: @escaping (Result<GroupReply, GroupFailure>) -> Void
    ) {
        // Writes are queued by their group.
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

    // MARK: - The end of an iteration

    /// Sees to it that what has gathered is carried out at the end of this loop iteration.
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

    private func flush() {
        guard let host, !isFlushing else { return }
        isFlushing = true
        defer { isFlushing = false }
        // What the host applies has answers to give, which clients wait for: that is the second pass.
        for _ in 0..<2 {
            guard flushOnce(host) else { return }
            // More than one time slice: sockets and timers first.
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
