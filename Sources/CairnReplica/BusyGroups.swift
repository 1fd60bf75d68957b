/// The groups of one loop that have something under way. Only they are flushed, so the others cost nothing.
///
/// A group that is left out is not flushed before its next request or tick. So whatever a timer or another thread is to
/// go on with has to keep its group from being idle (``DataGroup/isIdle``).
package final class BusyGroups {
    private var groups: [DataGroup] = []

    package init() {}

    /// Has a group flushed at the end of each iteration until it is idle again.
    package func list(_ group: DataGroup) {
        guard !group.isListed else { return }
        group.isListed = true
        groups.append(group)
    }

    package func flush() {
        for group in groups { group.flush() }
    }

    /// To be called after the host's flush.
    package func removeIdle() {
        groups.removeAll { group in
            group.isListed = !group.isIdle
            return !group.isListed
        }
    }

    package var needsFlush: Bool { groups.contains { $0.needsFlush } }

    package func removeAll() { groups = [] }
}
