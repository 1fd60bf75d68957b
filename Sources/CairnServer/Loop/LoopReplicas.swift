import CairnBase
import CairnControl
import CairnDatabase
import CairnReplica
import CairnReplication
import CairnRouter
import CairnStorage
import NIOCore

/// The node's replicas, as one of its loops reaches them: by a call where they live on it, by a hop to each other loop.
final class LoopReplicas: LocalReplicas {
    private unowned let loop: NodeLoop

    init(_ loop: NodeLoop) { self.loop = loop }

    func shares(
        of wanted: [(group: GroupID, through: Version)], deadline: UInt64, completion: @escaping ([GroupShare]?) -> Void
    ) {
        let home = loop.eventLoop
        let bound = NIOLoopBound(ShareCollector(count: wanted.count, completion: completion), eventLoop: home)
        loop.assumeIsolated { loop in
            for sibling in loop.siblings {
                let places = wanted.indices.filter { loop.siblings.home(of: wanted[$0].group) === sibling }
                if places.isEmpty { continue }
                let share = places.map { wanted[$0] }
                if sibling === loop {
                    loop.replicas.table.shares(of: share, deadline: deadline) { bound.value.set(places, $0) }
                } else {
                    sibling.eventLoop.execute {
                        sibling.assumeIsolated {
                            $0.replicas.table.shares(of: share, deadline: deadline) { shares in
                                home.execute { bound.value.set(places, shares) }
                            }
                        }
                    }
                }
            }
        }
    }
}
