import CairnBSON
import CairnBase
import CairnNetwork
import CairnProtocol
import CairnWire
import Testing

@Suite struct GroupCallMessageTests {
    @Test func whatIsWrittenIsReadByItsPlaces() throws {
        let request = GroupRequest(.find, collection: CollectionID(100), body: ["filter": ["_id": 7]])
        let message = GroupCallMessage.encoded(request, to: GroupID(70_000), requestID: 1)
        let body = try OpMsg(parsing: message[...]).body
        let contents = try #require(GroupCallMessage.contents(of: body))
        #expect(contents.group == GroupID(70_000) && contents.request == body.first?.value.asBinary?.data)
    }

    @Test func anAnswerInOnePieceHasTheBytesOfAnyOtherMessage() {
        let long: Document = ["bytes": .binary(Binary([UInt8](repeating: 7, count: 70_000)[...]))]
        let answers: [GroupAnswer] = [
            .reply(GroupReply(body: [:])), .reply(GroupReply(body: ["n": 2], documents: [["_id": 1], long])),
            .failure(.droppedCollection), .failure(.unavailable(String(repeating: "why ", count: 100))),
        ]
        for answer in answers {
            let message = OpMsg(body: GroupCallMessage.body(of: answer.encoded()[...]))
            let bytes = GroupCallMessage.encoded(answer, requestID: 70_001, responseTo: -2)
            #expect(bytes == message.encoded(requestID: 70_001, responseTo: -2))
        }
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
