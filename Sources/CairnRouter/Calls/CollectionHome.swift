import CairnBase
import CairnProtocol

/// Where the documents of a collection live that one group has, as a router knows it by now.
package struct CollectionHome: Sendable {
    package let collection: CollectionID
    package let epoch: UInt64
    package let group: GroupID
    package let leader: NodeID
}
