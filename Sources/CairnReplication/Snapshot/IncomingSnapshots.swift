import CairnBase
import CairnFiles
import CairnRaft

/// Receives and installs the snapshots that leaders send to a host's replicas.
///
/// The order of an installation, and why each cut is safe:
///
/// 1. All files are received, synced, and their directory is synced. *Cut here:* the directory is removed at the next
///    start.
/// 2. The state machine switches to them atomically; that is the commit point. *Cut behind it:* at the next start the
///    tablet's position is not in the log, so the host resets the log to it.
/// 3. The log is reset to the position: entries below are covered, entries above are of no known history.
/// 4. Only then the leader hears of it, and appends what follows.
struct IncomingSnapshots {
    static let folderPrefix = "incoming-"

    private let host: GroupHost

    init(_ host: GroupHost) { self.host = host }

    func tick(_ replica: Replica) {
        guard let receiver = replica.receiver else { return }
        let isSilent = host.now > receiver.lastHeard + host.options.snapshotTimeoutNanoseconds
        if isSilent || receiver.transfer.term < replica.core.term {
            discard(of: replica)
        } else if receiver.isComplete {
            offer(receiver, to: replica)
        }
    }

    func begin(
        _ transfer: SnapshotTransfer, _ metadata: SnapshotMetadata, _ files: [SnapshotFile],
        _ keys: [Keyring.DataKey], from peer: NodeID, in replica: Replica
    ) {
        if let last = replica.lastReceived, last.transfer == transfer {
            host.links.send(.finished(transfer, last.outcome), to: peer, of: replica.group)
            return
        }
        if let receiver = replica.receiver {
            if receiver.transfer == transfer, receiver.sender == peer {
                acknowledge(receiver, of: replica)
                return
            }
            // Of two transfers the one of the later term wins, and within a term the later one.
            let isNewer =
                transfer.term > receiver.transfer.term
                || (transfer.term == receiver.transfer.term && receiver.metadata.position < metadata.position)
                || (transfer.term == receiver.transfer.term && receiver.sender == peer
                    && receiver.metadata.position == metadata.position)
            guard isNewer else {
                host.links.send(.finished(transfer, .failed), to: peer, of: replica.group)
                return
            }
            discard(of: replica)
        }
        let isNews = replica.core.lacksState || metadata.position.index > replica.stateMachine.appliedIndex
        guard transfer.term >= replica.core.term, replica.core.wants(metadata), isNews else {
            // A replica without state will want another one, after a pause.
            let outcome = replica.core.lacksState ? SnapshotMessage.Outcome.failed : .obsolete
            host.links.send(.finished(transfer, outcome), to: peer, of: replica.group)
            return
        }
        var total: UInt64 = 0
        for file in files {
            let (sum, overflows) = total.addingReportingOverflow(file.byteCount)
            guard !overflows, sum <= host.options.snapshotBytesMax else {
                host.links.send(.finished(transfer, .failed), to: peer, of: replica.group)
                return
            }
            total = sum
        }
        do {
            let parent = host.groupDirectory(replica.group)
            try host.fileSystem.createDirectory(parent)
            let free = try host.fileSystem.freeSpace(at: parent)
            guard free > total, free - total > host.options.spaceReserveBytes else {
                throw FileError(.outOfSpace, .create, path: parent, reason: "\(total) bytes to come, \(free) are free")
            }
            let path = "\(parent)/\(Self.folderPrefix)\(peer.rawValue)-\(transfer.number)"
            try host.fileSystem.removeTree(path)
            if !keys.isEmpty {
                guard let keyring = host.fileSystem.keyring else {
                    throw FileError(
                        .wrongKey, .create, path: path,
                        reason: "node \(peer.rawValue) sends encrypted files, and this node has no master key")
                }
                // Before the first of their files is here, so that none ever stands without its key.
                try keyring.adopt(keys)
            }
            let receiver = try SnapshotReceiver(
                sender: peer, transfer: transfer, metadata: metadata, files: files, directory: path,
                fileSystem: host.fileSystem, syncBytes: host.options.snapshotSyncBytes, background: host.background,
                now: host.now)
            replica.receiver = receiver
            // The installation closes the old tablet, which would write what it has in memory while the loop waits.
            if replica.stateMachine.unflushedBytes > ComingSnapshot.unflushedBytesMax {
                replica.stateMachine.advanceDurability()
            }
            acknowledge(receiver, of: replica)
        } catch {
            host.onGroupFailure?(
                ReplicationError(.snapshotIO, group: replica.group, "a snapshot cannot be received: \(error)"))
            host.links.send(.finished(transfer, .failed), to: peer, of: replica.group)
        }
    }

    func accept(
        _ transfer: SnapshotTransfer, from peer: NodeID, in replica: Replica,
        chunk: (SnapshotReceiver) throws(FileError) -> Void
    ) {
        guard let receiver = replica.receiver(of: transfer, from: peer) else {
            return answerUnknown(transfer, to: peer, in: replica)
        }
        do { try chunk(receiver) } catch { return giveUp(receiver, of: replica, error) }
        acknowledge(receiver, of: replica)
    }

    /// Removes what has come of a replica's snapshot, without a word to its sender.
    func discard(of replica: Replica) { replica.receiver.take()?.removeFiles() }

    private func answerUnknown(_ transfer: SnapshotTransfer, to peer: NodeID, in replica: Replica) {
        let outcome = replica.lastReceived.flatMap { $0.transfer == transfer ? $0.outcome : nil } ?? .unknown
        host.links.send(.finished(transfer, outcome), to: peer, of: replica.group)
        host.markDirty(replica)
    }

    /// Tells the sender how far the files are, and offers them to the core once they are complete.
    private func acknowledge(_ receiver: SnapshotReceiver, of replica: Replica) {
        host.links.send(
            .progress(receiver.transfer, position: receiver.received), to: receiver.sender, of: replica.group)
        host.markDirty(replica)
        if receiver.isComplete { offer(receiver, to: replica) }
    }

    /// Has a complete snapshot installed if it is on the disk; otherwise a later tick does.
    private func offer(_ receiver: SnapshotReceiver, to replica: Replica) {
        do {
            guard try receiver.finish() else { return }
        } catch {
            giveUp(receiver, of: replica, error)
            return
        }
        replica.core.step(
            Message(
                from: receiver.sender, to: host.node, term: receiver.transfer.term, kind: .snapshot(receiver.metadata)),
            now: host.now)
        host.drain(replica)
        // The core asks for the installation from within `drain`; what it did not ask for it does not need.
        if replica.receiver === receiver { end(receiver, of: replica, .obsolete) }
    }

    private func giveUp(_ receiver: SnapshotReceiver, of replica: Replica, _ error: FileError) {
        host.onGroupFailure?(
            ReplicationError(.snapshotIO, group: replica.group, "a snapshot cannot be received: \(error)"))
        end(receiver, of: replica, .failed)
    }

    private func end(_ receiver: SnapshotReceiver, of replica: Replica, _ outcome: SnapshotMessage.Outcome) {
        discard(of: replica)
        replica.lastReceived = (receiver.transfer, outcome)
        host.links.send(.finished(receiver.transfer, outcome), to: receiver.sender, of: replica.group)
        host.markDirty(replica)
    }

    /// Replaces tablet and log by the snapshot that is complete.
    func install(_ metadata: SnapshotMetadata, in replica: Replica) {
        guard let receiver = replica.receiver, receiver.metadata == metadata, receiver.isComplete else {
            replica.core.snapshotRefused(metadata)
            return
        }
        do {
            try replica.stateMachine.install(from: receiver.directory)
        } catch let error as ReplicationError where error.code == .damaged {
            replica.core.snapshotRefused(metadata)
            let refusal = ReplicationError(
                .damaged, group: replica.group,
                "the snapshot of node \(receiver.sender.rawValue) is damaged and was refused: \(error.message)")
            replica.damagedSnapshot = (metadata.position.index, refusal)
            host.onGroupFailure?(refusal)
            return end(receiver, of: replica, .failed)
        } catch let error as ReplicationError where error.code == .snapshotIO {
            // The leader sends another one after a pause.
            replica.core.snapshotRefused(metadata)
            host.onGroupFailure?(error)
            return end(receiver, of: replica, .failed)
        } catch {
            host.fail(
                replica,
                ReplicationError(.stateMachine, group: replica.group, "a snapshot could not be installed: \(error)"))
            return
        }
        precondition(
            replica.stateMachine.appliedIndex == metadata.position.index,
            "\(replica.group) installed \(replica.stateMachine.appliedIndex) for \(metadata.position)")
        if !replica.core.keepsLog(under: metadata) {
            let status = replica.core.status
            host.logPipeline.reset(
                replica.log, to: metadata.position,
                hardState: HardState(term: status.term, vote: status.vote, commit: metadata.position.index))
        }
        replica.unapplied = []
        replica.damage = nil
        replica.damagedSnapshot = nil
        replica.core.snapshotInstalled(metadata)
        host.statistics.snapshotsInstalled += 1
        end(receiver, of: replica, .installed)
    }
}
