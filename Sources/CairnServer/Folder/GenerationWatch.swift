import CairnReplication
import CairnScheduling

/// Counts the generations of a node's folder, so that peers know an older copy of it for what it is.
///
/// A copy has forgotten the votes and entries that came after it. With a replica that lags it is a majority that lacks
/// acknowledged writes. So a folder whose log has grown begins another generation, and tells its peers once that is on
/// the disk. ``PeerAcquaintances`` turns away a node that comes back with an earlier one.
///
/// A node that no peer has admitted stays in its generation, so a copy does not get in by being started often.
struct GenerationWatch: Sendable {
    /// A generation costs each node a sync.
    private static let generationMin = Duration.seconds(10)

    let loops: [NodeLoop]
    let peers: PeerNetwork
    let acquaintances: PeerAcquaintances
    let standing: NodeStanding

    /// Looks once a second, and a last time when its task is cancelled.
    func run() async {
        var (countedBatches, due) = (UInt64(0), ContinuousClock.now)
        repeat {
            try? await Task.sleep(for: .seconds(1))
            let batches = await loops.onEach { $0.replicas.host?.statistics.logBatches ?? 0 }.reduce(0, +)
            // An older release that comes back would drop the number from the folder.
            let advances =
                batches > countedBatches && (Task.isCancelled || due <= .now) && peers.levels.level >= .safeguards
                && peers.wasAdmitted && !standing.isAside
            // What cannot be written is not told, and the next look tries again.
            let isWritten = await WorkerPools.offload { [acquaintances] in
                (try? acquaintances.rememberGenerations(advancing: advances)) != nil
            }
            if advances, isWritten {
                (countedBatches, due) = (batches, .now + Self.generationMin)
                peers.announce()
            }
        } while !Task.isCancelled
    }
}
