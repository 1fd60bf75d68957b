import CairnBase
import CairnDatabase
import CairnProtocol
import CairnReplica
import CairnReplication

/// The open replicas of one event loop, and the way of requests to them.
///
/// Requests only gather work. The loop carries out what has gathered with ``flushReplicas()`` and then
/// ``flushHost(_:)``, which makes one log batch and one frame a peer of it.
package final class ReplicaTable {
    /// When the loop is to flush for the sake of a request.
    package enum Flush {
        case notNeeded
        case atEndOfIteration
        /// A log entry is full: followers and disks can begin with it while further requests are evaluated.
        case now
    }

    /// Reads several groups together; nil while the node starts.
    package var jointReader: JointReader?
    package private(set) var groups: [GroupID: DataGroup] = [:]
    package private(set) var groupsInOrder: [DataGroup] = []
    /// The replicas that the host has given up. Their files stay until the shared log has forgotten them.
    private(set) var retired: [DataGroup] = []
    private let busyGroups = BusyGroups()

    package init() {}

    // MARK: - Life

    func add(_ replica: DataGroup) {
        groups[replica.group] = replica
        groupsInOrder.insert(
            replica, at: groupsInOrder.firstIndex { $0.group > replica.group } ?? groupsInOrder.endIndex)
    }

    func tick() {
        for replica in groupsInOrder {
            replica.tick()
            if !replica.isIdle { busyGroups.list(replica) }
        }
    }

    func retire(_ group: GroupID) {
        guard let replica = groups.removeValue(forKey: group) else { return }
        groupsInOrder.removeAll { $0 === replica }
        // Closing the tablet would else write its memtables while the loop waits.
        replica.advanceDurability()
        replica.dismissAll()
        retired.append(replica)
    }

    func takeRetired() -> [DataGroup] { exchange(&retired, with: []) }

    /// Forgets all replicas, and closes none.
    package func removeAll() {
        (groups, groupsInOrder, retired) = ([:], [], [])
        busyGroups.removeAll()
    }

    // MARK: - Requests

    /// Starts a request to the replica of a group. `completion` is called once, perhaps before this returns.
    package func execute(
        _ request: GroupRequest, in group: GroupID, completion: @escaping (Result<GroupReply, GroupFailure>) -> Void
    ) -> Flush {
        if !request.groups.isEmpty, let jointReader {
            jointReader.execute(request, completion: completion)
            return .notNeeded
        }
        guard let replica = groups[group] else {
            completion(.failure(.unavailable("group \(group.rawValue) has no replica on this node")))
            return .notNeeded
        }
        replica.execute(request, completion: completion)
        // Most reads are answered by now.
        if replica.isDone(with: request) { return .notNeeded }
        busyGroups.list(replica)
        return replica.hasFullEntry ? .now : .atEndOfIteration
    }

    // MARK: - Flushing

    /// Has the busy replicas propose what they have gathered, and give the answers that are due.
    package func flushReplicas() { busyGroups.flush() }

    /// Has the host persist, send and apply.
    ///
    /// - Returns: whether another flush has work to do.
    package func flushHost(_ host: GroupHost) -> Bool {
        host.flush()
        busyGroups.removeIdle()
        return host.hasMore || busyGroups.needsFlush
    }
}

extension ReplicaTable: LocalReplicas {
    package func shares(
        of wanted: [(group: GroupID, through: Version)], deadline: UInt64, completion: @escaping ([GroupShare]?) -> Void
    ) {
        let collector = ShareCollector(count: wanted.count, completion: completion)
        for (place, (group, version)) in wanted.enumerated() {
            guard let replica = groups[group] else { return collector.set(place, nil) }
            replica.share(through: version, deadline: deadline) { collector.set(place, $0) }
            if !replica.isIdle { busyGroups.list(replica) }
        }
    }
}

/// Collects what the replicas contribute to a read of several groups, and completes once: with all of it in order, or
/// with nil as soon as one replica fails.
package final class ShareCollector {
    private var shares: [GroupShare?]
    private var missing: Int
    private var completion: (([GroupShare]?) -> Void)?

    package init(count: Int, completion: @escaping ([GroupShare]?) -> Void) {
        shares = Array(repeating: nil, count: count)
        missing = count
        self.completion = completion
    }

    func set(_ place: Int, _ share: GroupShare?) {
        guard let share else { return end(nil) }
        shares[place] = share
        missing -= 1
        if missing == 0 { end(shares.compactMap(\.self)) }
    }

    package func set(_ places: [Int], _ shares: [GroupShare]?) {
        guard let shares else { return end(nil) }
        for (place, share) in zip(places, shares) { set(place, share) }
    }

    private func end(_ result: [GroupShare]?) { exchange(&completion, with: nil)?(result) }
}
