import CairnDatabase
import CairnReplica
import CairnReplication
import CairnSharding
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
        let bound = NIOLoopBound(
            Gathering<GroupShare>(count: wanted.count, completion: completion), eventLoop: home)
        loop.assumeIsolated { loop in
            for sibling in loop.siblings {
                let places = wanted.indices.filter { loop.loop(of: wanted[$0].group) === sibling }
                if places.isEmpty { continue }
                let share = places.map { wanted[$0] }
                if sibling === loop {
                    loop.replicas.shares(of: share, deadline: deadline) { bound.value.set(places, $0) }
                } else {
                    sibling.eventLoop.execute {
                        sibling.assumeIsolated {
                            $0.replicas.shares(of: share, deadline: deadline) { shares in
                                home.execute { bound.value.set(places, shares) }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Answers that come one by one and are wanted together.
final class Gathering<Element> {
    private var elements: [Element?]
    private var left: Int
    private var completion: (([Element]?) -> Void)?

    init(count: Int, completion: @escaping ([Element]?) -> Void) {
        elements = Array(repeating: nil, count: count)
        left = count
        self.completion = completion
    }

    /// - Parameter element: nil when there will be none: then there is no answer at all.
    func set(_ place: Int, _ element: Element?) {
        guard let element else { return fail() }
        elements[place] = element
        left -= 1
        if left == 0 { end(elements.compactMap(\.self)) }
    }

    func set(_ places: [Int], _ elements: [Element]?) {
        guard let elements else { return fail() }
        for (place, element) in zip(places, elements) { set(place, element) }
    }

    func fail() { end(nil) }

    private func end(_ result: [Element]?) {
        completion?(result)
        completion = nil
    }
}
