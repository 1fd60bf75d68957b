import CairnBase
import CairnProtocol

/// The descriptors that are on their way to groups that have asked for them.
///
/// A new collection's first requests all hear that their group lacks its descriptor, which may have megabytes. One of
/// them sends it, and the others wait for that one.
struct Installations {
    private struct Key: Hashable {
        let collection: CollectionID
        let epoch: UInt64

        init(_ descriptor: CollectionDescriptor) { (collection, epoch) = (descriptor.id, descriptor.epoch) }
    }

    private struct Installation {
        /// All groups get the same bytes.
        let request: GroupRequest
        var groups: [GroupID: (deadline: UInt64, waiting: [() -> Void])] = [:]
    }

    private var underWay: [Key: Installation] = [:]

    /// Has `resume` called when the descriptor has got to the group, or has failed to.
    ///
    /// - Returns: false when nobody sends it, or that may go on beyond `deadline`.
    mutating func wait(
        for descriptor: CollectionDescriptor, in group: GroupID, deadline: UInt64, _ resume: @escaping () -> Void
    ) -> Bool {
        let key = Key(descriptor)
        guard let ending = underWay[key]?.groups[group]?.deadline, ending <= deadline else { return false }
        underWay[key]?.groups[group]?.waiting.append(resume)
        return true
    }

    /// - Returns: what to send, and whether others can wait for it. Then ``end(_:in:)`` has to follow.
    mutating func begin(
        _ descriptor: CollectionDescriptor, in group: GroupID, deadline: UInt64
    ) -> (request: GroupRequest, isFirst: Bool) {
        var installation = underWay[Key(descriptor)] ?? Installation(request: GroupRequest(installing: descriptor))
        guard installation.groups[group] == nil else { return (installation.request, false) }
        installation.groups[group] = (deadline, [])
        underWay[Key(descriptor)] = installation
        return (installation.request, true)
    }

    /// - Returns: those who have waited.
    mutating func end(_ descriptor: CollectionDescriptor, in group: GroupID) -> [() -> Void] {
        let key = Key(descriptor)
        let ended = underWay[key]?.groups.removeValue(forKey: group)
        if underWay[key]?.groups.isEmpty == true { underWay[key] = nil }
        return ended?.waiting ?? []
    }
}
