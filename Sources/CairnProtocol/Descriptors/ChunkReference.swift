import CairnBase

/// What a router addresses: a group, and the key space in which that group keeps its part of a collection.
///
/// Each group has one part, under the collection's own number. Only this file relies on that.
public struct ChunkReference: Hashable, Comparable, Sendable {
    public let group: GroupID
    public let id: CollectionID

    public static func < (left: ChunkReference, right: ChunkReference) -> Bool {
        (left.group, left.id) < (right.group, right.id)
    }
}

extension CollectionDescriptor {
    /// All that have documents of the collection, in ascending order.
    public var owners: [ChunkReference] { groups.map(reference) }

    /// The one that has all documents; nil when the collection is spread.
    public var soleOwner: ChunkReference? { chunks.count == 1 ? reference(to: chunks[0].group) : nil }

    public func owner(ofSlot slot: UInt16) -> ChunkReference {
        // Chunks cover every slot, an invariant of descriptors.
        reference(to: group(owning: slot)!)
    }

    private func reference(to group: GroupID) -> ChunkReference { ChunkReference(group: group, id: id) }
}
