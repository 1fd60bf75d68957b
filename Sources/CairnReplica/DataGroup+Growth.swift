import CairnDatabase
import CairnProtocol
import CairnReplication

extension DataGroup {
    /// The collections that this leader's group has whole, and that are to be spread because they have more than
    /// `bytes` of its tables.
    public func outgrown(_ bytes: UInt64) -> [(collection: CollectionDescriptor, bytes: UInt64)] {
        guard role.isLeader else { return [] }
        return database.collections(largerThan: bytes).filter { collection, _ in
            collection.isOutgrowable && collection.groups == [group] && !collection.isSealed
                // A few documents that change often fill tables too, with versions that the next merge drops.
                && database.documentBytes(of: collection.id) ?? bytes > bytes / 16
        }
    }
}
