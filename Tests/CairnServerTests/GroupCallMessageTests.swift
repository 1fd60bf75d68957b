import CairnBSON
import CairnProtocol
import CairnWire
import Testing

@testable import CairnClient

@Suite struct GroupCallMessageTests {
    @Test func whatIsWrittenIsReadByItsPlaces() throws {
        let request = GroupRequest(.find, collection: CollectionID(100), body: ["filter": ["_id": 7]])
        let message = GroupCallMessage.encoded(request, to: GroupID(70_000), requestID: 1)
        let body = try OpMsg(parsing: message[...]).body
        let contents = try #require(GroupCallMessage.contents(of: body))
        #expect(contents.group == GroupID(70_000) && contents.request == body.first?.value.asBinary?.data)
    }

    @Test func anyOtherBodyIsLeftToTheChecksOfFields() {
        let (bytes, group): (Value, Value) = (.binary(Binary([1, 2, 3])), .int64(1))
        let others: [Document] = [
            ["cairnGroupCall": 1], ["cairnGroupCall": "abc", "group": group, "$db": "admin"],
            ["cairnGroupCall": bytes, "group": .int64(-1), "$db": "admin"],
            ["cairnGroupCall": bytes, "group": group, "$db": "other"],
            ["cairnGroupCall": bytes, "more": 1, "group": group, "$db": "admin"],
            ["cairnGroupCall": bytes, "group": group, "$db": "admin", "more": 1],
        ]
        for body in others { #expect(GroupCallMessage.contents(of: body) == nil, "\(body)") }
    }
}
