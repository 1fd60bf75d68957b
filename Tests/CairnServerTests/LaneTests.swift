import CairnBSON
import CairnScheduling
import CairnWire
import Testing

@testable import CairnServer

@Suite struct LaneTests {
    @Test func F08_aShortMessageWaitsInTheLaneOfItsRequest() throws {
        func message(_ filter: Document) -> [UInt8] {
            OpMsg(body: ["find": "c", "filter": .document(filter), "$db": "d"]).encoded(requestID: 1, responseTo: 0)
        }
        func lane(_ bytes: [UInt8]) -> Lane { Lane(of: bytes[...], CommandTable()) }
        let short = message(["_id": 1])
        let long = message(["text": .text(String(repeating: "x", count: Lane.classifiedBytesMax))])
        let own = lane(message(["_id": 2]))
        #expect(lane(short) == own && own != .arrivals && own != lane(message(["name": 1])))
        #expect(lane(try OpCompressed.pack(short, with: .snappy)) == own)
        #expect(lane(long) == .arrivals)
        // It is short only until it is unpacked.
        #expect(lane(try OpCompressed.pack(long, with: .snappy)) == .arrivals)
        #expect(lane(short.dropLast() + [1]) == .arrivals)
    }
}
