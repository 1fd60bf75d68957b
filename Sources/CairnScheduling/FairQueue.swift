import DequeModule

/// A queue with a lane for each key. A lane keeps its order, and the lanes are served in turn, a millisecond each.
///
/// So one request waits for one of a burst, and not for all of it. Lanes are served by time and not by count, or many
/// cheap requests would get on no faster than the costly ones beside them.
///
/// - Invariant: no lane is empty, and `order` has the key of each once.
package struct FairQueue<Key: Hashable, Element> {
    private static var quantumNanoseconds: UInt64 { 1_000_000 }

    private var lanes: [Key: Deque<Element>] = [:]
    private var order: Deque<Key> = []
    /// Since when the first lane is being served.
    private var servedSince: UInt64?
    package private(set) var count = 0

    package init() {}

    package var isEmpty: Bool { count == 0 }

    /// Lane by lane. O(count).
    package var elements: [Element] { order.flatMap { lanes[$0] ?? [] } }

    package func hasLane(_ key: Key) -> Bool { lanes[key] != nil }

    package mutating func append(_ element: Element, to key: Key) {
        if !hasLane(key) { order.append(key) }
        lanes[key, default: []].append(element)
        count += 1
    }

    /// - Parameter now: by a monotonic clock, in nanoseconds.
    package mutating func popNext(now: UInt64) -> Element? {
        if let began = servedSince, now &- began >= Self.quantumNanoseconds {
            order.append(order.removeFirst())
            servedSince = nil
        }
        guard let key = order.first, let lane = lanes.index(forKey: key) else { return nil }
        let element = lanes.values[lane].removeFirst()
        count -= 1
        if lanes.values[lane].isEmpty {
            lanes.remove(at: lane)
            order.removeFirst()
            servedSince = nil
        } else if servedSince == nil {
            servedSince = now
        }
        return element
    }
}
