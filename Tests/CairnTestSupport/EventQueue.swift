import HeapModule

/// Events by time; those of one time in the order in which they were scheduled.
public struct EventQueue<Event> {
    private var timetable = Timetable()
    /// By the slots that the timetable gives out.
    private var events: [Event?] = []

    public init() {}

    public var isEmpty: Bool { nextTime == nil }

    /// The time of the next event; nil when there is none.
    public var nextTime: UInt64? { timetable.nextTime }

    public mutating func schedule(_ event: Event, at time: UInt64) {
        let slot = timetable.add(at: time)
        if slot == events.count { events.append(event) } else { events[slot] = event }
    }

    public mutating func next() -> (time: UInt64, event: Event)? {
        guard let (time, slot) = timetable.removeNext() else { return nil }
        return events[slot].take().map { (time, $0) }
    }
}

/// The order without the events. Tests are not optimised, so a heap of their events would look up the events' type for
/// each comparison.
private struct Timetable {
    private struct Entry: Comparable {
        let time: UInt64
        let order: UInt64
        let slot: Int

        static func < (left: Entry, right: Entry) -> Bool { (left.time, left.order) < (right.time, right.order) }
    }

    private var heap = Heap<Entry>()
    private var added: UInt64 = 0
    private var freeSlots: [Int] = []

    var nextTime: UInt64? { heap.min?.time }

    /// - Returns: a slot that has become free, or the first that was never used.
    mutating func add(at time: UInt64) -> Int {
        let slot = freeSlots.popLast() ?? heap.count
        added += 1
        heap.insert(Entry(time: time, order: added, slot: slot))
        return slot
    }

    mutating func removeNext() -> (time: UInt64, slot: Int)? {
        guard let entry = heap.popMin() else { return nil }
        freeSlots.append(entry.slot)
        return (entry.time, entry.slot)
    }
}
