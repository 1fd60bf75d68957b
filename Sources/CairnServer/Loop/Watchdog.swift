import CairnRaft
import CairnReplication
import CairnScheduling
import NIOCore
import NIOPosix
import Synchronization

/// Speaks for a node while one of its loops is held, or heartbeats wait behind ``LongFrames``, from a thread and over
/// connections of its own.
///
/// Slices bound a loop's work, not its time: it may wait for a page, for the allocator or for a file. Peers would take
/// that for the end of the node, and an election makes everybody wait longer than the loop would have. A process that
/// is killed, stopped or cut off has no watchdog either, so those are found out as soon as ever.
final class Watchdog: Sendable {
    private let thread = MultiThreadedEventLoopGroup(numberOfThreads: 1)

    /// Where its connections live.
    var eventLoop: any EventLoop { thread.next() }

    /// Looks at the loops once a heartbeat interval, until ``stop()``.
    func watch(_ loops: [NodeLoop], of identity: NodeIdentity, every interval: TimeAmount, peers: PeerNetwork) {
        eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { [eventLoop] _ in
            // A loop ticks twice in that time.
            let overdue = monotonicNanoseconds() - UInt64(interval.nanoseconds)
            let isHeld = loops.contains { $0.tickedAt.load(ordering: .relaxed) < overdue }
            guard isHeld || LongFrames.haveMoved(since: overdue) else { return }
            let connections = peers.watchdogConnections()
            let transport = NodeTransport(eventLoop: eventLoop)
            transport.use((raft: connections, bulk: [:]))
            for peer in connections.keys {
                BusySign.send(from: identity.node, to: peer, cluster: identity.link.number, over: transport)
            }
        }
    }

    func stop() async throws { try await thread.shutdownGracefully() }
}
