import CairnTestSupport
import Testing

@testable import CairnScheduling

@Suite struct FairQueueTests {
    @Test func F08_cheapWorkHasAsMuchTimeAsCostlyWork() {
        let (costly, cheap): (UInt64, UInt64) = (1_000_000, 10_000)
        var queue = FairQueue<UInt64, UInt64>()
        for cost in [costly, cheap] {
            for _ in 0..<1_000 { queue.append(cost, to: cost) }
        }
        var now: UInt64 = 0
        while queue.hasLane(cheap), let cost = queue.popNext(now: now) { now += cost }
        #expect(now == 2 * 1_000 * cheap)
    }

    @Test(arguments: Seeds.range(count: 10))
    func eachLaneKeepsItsOrderAndNothingIsLost(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var queue = FairQueue<UInt64, (lane: UInt64, number: Int)>()
        var model: [UInt64: [Int]] = [:]
        var now: UInt64 = 0
        for number in 0..<500 {
            now += random.next() % 700_000
            if random.oneIn(2) {
                let lane = random.next() % 4
                queue.append((lane, number), to: lane)
                model[lane, default: []].append(number)
            } else if let next = queue.popNext(now: now) {
                let expected = model[next.lane]?.removeFirst()
                #expect(next.number == expected)
            } else {
                #expect(queue.isEmpty)
            }
            #expect(queue.elements.map(\.number).sorted() == model.values.joined().sorted())
            #expect(queue.count == queue.elements.count)
        }
    }
}
