import CairnBase
import CairnFiles
import CairnRaft

/// The snapshots that a host's leaders send, under one rate limit for all groups.
final class OutgoingSnapshots {
    static let folderPrefix = "outgoing-"
    private static let failurePause: UInt64 = 1_000_000_000

    private unowned let host: GroupHost
    private var nextTransfer: UInt64
    /// Bytes that may be sent now.
    private var budget: UInt64 = 0
    /// True if a group could commit nothing without its snapshot at the last tick. Those of other groups wait then.
    private var hasVitalSnapshot = false

    /// - Parameter seed: differs for each start, so that transfers of two lives have different numbers.
    init(_ host: GroupHost, seed: UInt64) {
        self.host = host
        nextTransfer = seed | 1
    }

    func refillBudget(elapsed: UInt64) {
        // A chunk and a tenth of a second's worth may be saved up, so that a late tick does not slow the stream down.
        let seconds = Double(min(elapsed, 1_000_000_000)) / 1_000_000_000
        hasVitalSnapshot = host.active.contains(where: commitsWaitForSnapshot)
        let speed = bytesPerSecond
        budget = min(budget + UInt64(Double(speed) * seconds), speed / 10 + UInt64(host.options.snapshotChunkBytes))
    }

    func tick(_ replica: Replica) {
        if !replica.comingSnapshots.isEmpty { beginFlushedSnapshots(of: replica) }
        if !replica.senders.isEmpty { tickSenders(of: replica) }
        if !replica.failedSnapshots.isEmpty { reportFailedSnapshots(of: replica) }
    }

    var bytesPerSecond: UInt64 {
        let isUrgent = host.active.contains { replica in
            replica.senders.contains { sender in
                let written = replica.log.byteCount(after: sender.metadata.position.index)
                return written > host.logBytesHeld(for: sender.peer, by: replica) / 2
            }
        }
        // A snapshot that comes too late is followed by the next one, which costs more than any haste.
        return host.options.snapshotBytesPerSecond * (isUrgent || hasVitalSnapshot ? 4 : 1)
    }

    /// Whether a group that is led here has a majority only with those that it sends snapshots. To leave room for its
    /// clients would just keep them waiting.
    private func commitsWaitForSnapshot(_ replica: Replica) -> Bool {
        guard !replica.senders.isEmpty else { return false }
        let status = replica.core.status
        let answering = Set(status.peers.filter(\.isActive).map(\.node) + [host.node])
        return status.configuration.isQuorum(answering)
            && !status.configuration.isQuorum(answering.subtracting(replica.senders.map(\.peer)))
    }

    func begin(to peer: NodeID, of replica: Replica, afterFlushes flushes: Int = 0) {
        guard !replica.senders.contains(where: { $0.peer == peer }),
            !replica.comingSnapshots.contains(where: { $0.peer == peer }),
            !replica.failedSnapshots.contains(where: { $0.peer == peer })
        else { return }
        let tablet = replica.stateMachine
        if flushes < ComingSnapshot.flushesMax, tablet.unflushedBytes > ComingSnapshot.unflushedBytesMax {
            tablet.advanceDurability()
            let until = host.now + ComingSnapshot.patienceNanoseconds
            return replica.comingSnapshots.append(
                ComingSnapshot(peer: peer, flushes: flushes + 1, index: tablet.appliedIndex, until: until))
        }
        let parent = host.groupDirectory(replica.group)
        let transfer = SnapshotTransfer(term: replica.core.term, number: nextTransfer)
        nextTransfer &+= 1
        let path = "\(parent)/\(Self.folderPrefix)\(peer.rawValue)-\(transfer.number)"
        do {
            try host.fileSystem.createDirectory(parent)
            let (index, lent) = try replica.stateMachine.lendCheckpoint(into: path)
            guard let metadata = replica.core.snapshotMetadata(at: index) else {
                throw ReplicationError(.stateMachine, group: replica.group, "no entry \(index) to take a snapshot at")
            }
            let sender = try SnapshotSender(
                peer: peer, transfer: transfer, metadata: metadata, directory: path, lent: lent,
                fileSystem: host.fileSystem, options: host.options, background: host.background, now: host.now)
            replica.senders.append(sender)
            replica.refills[peer] = sender.totalBytes
            pump(sender, of: replica)
        } catch {
            try? host.fileSystem.removeTree(path)
            host.onGroupFailure?(
                ReplicationError(.snapshotIO, group: replica.group, "no snapshot for node \(peer): \(error)"))
            replica.failedSnapshots.append((peer, host.now + Self.failurePause))
        }
    }

    private func beginFlushedSnapshots(of replica: Replica) {
        for coming in replica.comingSnapshots
        where replica.stateMachine.durableIndex >= coming.index || host.now >= coming.until {
            replica.comingSnapshots.removeAll { $0.peer == coming.peer }
            begin(to: coming.peer, of: replica, afterFlushes: coming.flushes)
        }
    }

    private func tickSenders(of replica: Replica) {
        for sender in replica.senders {
            if sender.isTimedOut(now: host.now) {
                host.links.send(.cancel(sender.transfer), to: sender.peer, of: replica.group)
                end(sender, of: replica, failed: true)
                host.markDirty(replica)
            } else {
                pump(sender, of: replica)
            }
        }
    }

    private func pump(_ sender: SnapshotSender, of replica: Replica) {
        let withheld = hasVitalSnapshot && !commitsWaitForSnapshot(replica) ? exchange(&budget, with: 0) : 0
        defer { budget += withheld }
        do {
            try sender.pump(now: host.now, budget: &budget) { message in
                host.links.send(message, to: sender.peer, of: replica.group)
            }
        } catch {
            host.onGroupFailure?(
                ReplicationError(.snapshotIO, group: replica.group, "a snapshot's file cannot be read: \(error)"))
            if error.code == .corruption { replica.stateMachine.scrub() }
            host.links.send(.cancel(sender.transfer), to: sender.peer, of: replica.group)
            end(sender, of: replica, failed: true)
        }
    }

    /// Forgets a sender and its files; a failure is reported after a pause.
    private func end(_ sender: SnapshotSender, of replica: Replica, failed: Bool) {
        sender.removeFiles()
        replica.senders.removeAll { $0 === sender }
        guard failed else { return }
        replica.refills[sender.peer] = nil
        replica.failedSnapshots.append((sender.peer, host.now + Self.failurePause))
    }

    private func reportFailedSnapshots(of replica: Replica) {
        for failed in replica.failedSnapshots where failed.reportAt <= host.now {
            replica.core.reportSnapshot(to: failed.peer, result: .failed)
            host.markDirty(replica)
        }
        replica.failedSnapshots.removeAll { $0.reportAt <= host.now }
    }

    /// Ends all transfers of a replica that has lost its leadership, and with it the right to overwrite other replicas.
    func cancel(of replica: Replica) {
        for sender in replica.senders {
            host.links.send(.cancel(sender.transfer), to: sender.peer, of: replica.group)
            sender.removeFiles()
        }
        replica.senders = []
        replica.comingSnapshots = []
        replica.refills = [:]
        replica.failedSnapshots = []
    }

    // MARK: Answers

    func takeProgress(_ position: UInt64, of transfer: SnapshotTransfer, from peer: NodeID, in replica: Replica) {
        guard let sender = replica.sender(of: transfer, to: peer) else { return }
        sender.acknowledge(position, now: host.now)
        pump(sender, of: replica)
    }

    func takeOutcome(
        _ outcome: SnapshotMessage.Outcome, of transfer: SnapshotTransfer, from peer: NodeID, in replica: Replica
    ) {
        guard let sender = replica.sender(of: transfer, to: peer) else { return }
        switch outcome {
        case .installed:
            end(sender, of: replica, failed: false)
            host.statistics.snapshotsSent += 1
            replica.core.reportSnapshot(to: sender.peer, result: .installed(sender.metadata.position.index))
        case .obsolete:
            // It has as much already: probing finds where to go on.
            end(sender, of: replica, failed: false)
            replica.core.reportSnapshot(to: sender.peer, result: .failed)
        case .failed:
            // All of it has arrived as it was read here, so the next one may be no better.
            if sender.acknowledged == sender.totalBytes { replica.stateMachine.scrub() }
            end(sender, of: replica, failed: true)
        case .unknown:
            sender.startOver()
            pump(sender, of: replica)
        }
    }
}
