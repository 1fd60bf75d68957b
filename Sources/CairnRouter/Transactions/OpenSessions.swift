import CairnBSON
import Synchronization

/// The ids of the sessions that have an open transaction at one router, for the other loops of its node to read.
package final class OpenSessions: Sendable {
    /// Several users may have chosen one id.
    private let counts = Mutex<[Binary: Int]>([:])

    package init() {}

    package func contains(_ id: Binary) -> Bool { counts.withLock { !$0.isEmpty && $0[id] != nil } }

    func insert(_ id: Binary) { counts.withLock { $0[id, default: 0] += 1 } }

    func remove(_ id: Binary) { counts.withLock { $0[id] = $0[id].flatMap { $0 > 1 ? $0 - 1 : nil } } }
}
