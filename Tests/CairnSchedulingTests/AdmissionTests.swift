import CairnTestSupport
import Synchronization
import Testing

@testable import CairnScheduling

@Suite struct AdmissionQueueTests {
    private typealias Room = AdmissionQueue<Int>

    private let ids = Array(0..<200)

    @Test func F07_messagesWaitInOrderOfArrival() {
        var room = Room(bytesMax: 64 << 20)
        let granted = [40, 40, 10].indices.map { room.claim([40, 40, 10][$0] << 20, for: ids[$0]) }
        // The third would fit, and would keep the second out if its like kept coming.
        #expect(granted == [true, false, false])
        #expect(room.release(ids[0]) == [ids[1], ids[2]])
        #expect(room.heldBytes == 50 << 20)
    }

    @Test func F07_whoLeavesTheLineMakesWay() {
        var room = Room(bytesMax: 64 << 20)
        for (id, mebibytes) in zip(ids, [40, 40, 10]) { _ = room.claim(mebibytes << 20, for: id) }
        #expect(room.release(ids[1]) == [ids[2]])
        #expect(room.release(ids[1]) == [])
        #expect(room.heldBytes == 50 << 20 && room.waitingCount == 0)
    }

    @Test(arguments: [(300_000, 48_000_000), (48_000_000, 300_000), (48_000_000, 2_000_000)])
    func F07_aFullRoomTakesAMessageOfAnotherLength(herd: Int, other: Int) {
        var room = Room(bytesMax: 16 << 20)
        for id in ids.dropFirst() { _ = room.claim(herd, for: id) }
        #expect(room.waitingCount > 100)
        #expect(room.claim(other, for: ids[0]) == true)
    }

    @Test(arguments: Seeds.range(count: 20))
    func F07_theBoundHoldsAndEverybodyGetsRoom(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        let bytesMax = Int.random(in: 1...512, using: &random) << 20
        let longest = Room.lengths + [96_000_000]
        let bound = longest.reduce(bytesMax) { $0 + bytesMax / Room.parts + $1 }
        var room = Room(bytesMax: bytesMax)
        var (held, waiting) = ([Int: Int](), [Int: Int]())
        func release(_ id: Int) {
            (held[id], waiting[id]) = (nil, nil)
            for next in room.release(id) {
                held[next] = waiting.removeValue(forKey: next)
                #expect(held[next] != nil, "room for somebody who does not wait")
            }
        }
        for _ in 0..<1_000 {
            let id = ids[Int.random(in: ids.indices, using: &random)]
            if held[id] != nil || waiting[id] != nil {
                release(id)
            } else {
                let most = longest[Int.random(in: longest.indices, using: &random)]
                let byteCount = Int.random(in: 256 << 10...most, using: &random)
                if room.claim(byteCount, for: id) { held[id] = byteCount } else { waiting[id] = byteCount }
            }
            #expect(room.heldBytes == held.values.reduce(0, +) && room.heldBytes <= bound)
            #expect(room.waitingCount == waiting.count)
        }
        while let id = ids.first(where: { held[$0] != nil }) { release(id) }
        #expect(waiting.isEmpty && room.heldBytes == 0)
    }
}

@Suite struct AdmissionGateTests {
    @Test func F04_longQueriesTakeTurnsAndShortOnesPassThem() {
        let room = AdmissionGate(bytesMax: 24 << 20)
        let started = Mutex<[(number: Int, release: @Sendable () -> Void)]>([])
        for (number, kibibytes) in [10_000, 10_000, 10_000, 10_000, 200, 2_000].enumerated() {
            room.admit(kibibytes << 10) { release in started.withLock { $0.append((number, release)) } }
        }
        #expect(started.withLock { $0.map(\.number) } == [0, 1, 4, 5])
        for place in [1, 0] { started.withLock { $0[place].release }() }
        #expect(started.withLock { $0.map(\.number) } == [0, 1, 4, 5, 2, 3])
    }
}
