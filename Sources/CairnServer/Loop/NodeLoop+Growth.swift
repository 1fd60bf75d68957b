import CairnDatabase
import CairnReplication
import CairnSharding
import Logging

extension NodeLoop {
    private static let pauseNanoseconds: UInt64 = 10_000_000_000
    /// After a try that was in somebody's way, or found no room on another node's disk. At least: tries take a tenth of
    /// the time at most.
    private static let longPauseNanoseconds: UInt64 = 60_000_000_000

    /// What a collection grows by from one look to the next while it is loaded in bulk. A copy would only slow that
    /// down, and have to be made of much that is still to come.
    private static let loadBytes: UInt64 = 32 << 20
    /// One so many times as large as it may be is spread all the same.
    private static let patienceFactor: UInt64 = 16

    /// What tells whether a collection is being loaded: its documents. Its tables grow by leaps, and shrink when they
    /// are merged and compressed.
    private func loadedBytes(of collection: CollectionDescriptor) -> UInt64? {
        collection.groups.first.flatMap { replicas.groups[$0] }?.database.documentBytes(of: collection.id)
    }

    /// Spreads the collections that have outgrown their groups, of those that are led here, one after the other. To be
    /// called every second.
    func spreadOutgrown() {
        let limit = UInt64(shared.configuration.spreadAtBytes)
        guard limit > 0, shared.layout.dataGroups.count > 1, clock.nanoseconds >= looksForOutgrownAt, let router,
            let host
        else { return }
        looksForOutgrownAt = clock.nanoseconds + Self.pauseNanoseconds
        // For a while there are two of each, one of them in all groups.
        let room = host.space.freeBytes - min(host.space.freeBytes, host.space.reserveBytes)
        let large = replicas.groupsInOrder.flatMap { $0.outgrown(limit) }
        let sizes = Dictionary(
            large.map { ($0.collection.id, loadedBytes(of: $0.collection) ?? $0.bytes) }, uniquingKeysWith: max)
        defer { outgrownSizes = sizes }
        let outgrown = large.filter { collection, bytes in
            let isBeingLoaded =
                sizes[collection.id, default: 0] >= outgrownSizes[collection.id, default: 0] + Self.loadBytes
            return room / 3 > bytes && (!isBeingLoaded || bytes / Self.patienceFactor >= limit)
        }
        guard !outgrown.isEmpty else { return }
        looksForOutgrownAt = .max
        let logger = shared.logger
        Task.immediate(executorPreference: tasks) {
            var pause = Self.pauseNanoseconds
            for (collection, bytes) in outgrown {
                let began = clock.nanoseconds
                var metadata: Logger.Metadata = ["collection": "\(collection.namespace)", "bytes": "\(bytes)"]
                do {
                    guard try await router.spread(collection) else { continue }
                    metadata["seconds"] = "\((clock.nanoseconds - began) / 1_000_000_000)"
                    logger.notice("a collection had outgrown its group and is spread now", metadata: metadata)
                } catch {
                    pause = max(pause, Self.longPauseNanoseconds, 9 * (clock.nanoseconds - began))
                    metadata["reason"] = "\(shared.reason(forLog: error))"
                    logger.notice(
                        "a collection stays in the group that it has outgrown until the next try", metadata: metadata)
                }
            }
            looksForOutgrownAt = clock.nanoseconds + pause
        }
    }
}
