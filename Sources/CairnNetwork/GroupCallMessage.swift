import CairnBSON
import CairnBase
import CairnProtocol
import CairnWire

/// The message of the command `{cairnGroupCall: <request bytes>, group: <number>, $db: "admin"}`, written in one piece: the
/// request goes into it without a document, a binary value and a message of its own in between, each of which would copy it.
package enum GroupCallMessage {
    /// Where the request begins in the body, and what follows it around the four bytes of the group's number.
    private static let requestOffset = 25
    private static let beforeGroup = Array("\u{12}group\0".utf8)
    private static let afterGroup = Array("\0\0\0\0\u{2}$db\0\u{6}\0\0\0admin\0\0".utf8)
    /// The message of an answer without bytes, and where they go.
    private static let emptyAnswer = OpMsg(body: body(of: [])).encoded(requestID: 0, responseTo: 0)
    private static let answerOffset = 38

    /// Reads a `cairnGroupCall` that has exactly the fields which ``encoded(_:to:requestID:)`` writes, by their places.
    ///
    /// - Returns: nil for any other body, which then has to be looked at field by field.
    package static func contents(of body: Document) -> (group: GroupID, request: ArraySlice<UInt8>)? {
        let bytes = body.bytes
        let (start, groupAt) = (bytes.startIndex + requestOffset, bytes.endIndex - afterGroup.count - 4)
        let end = groupAt - beforeGroup.count
        func number(at place: Int) -> UInt32 { (0..<4).reduce(0) { $0 | UInt32(bytes[place + $1]) << (8 * $1) } }
        func has(_ expected: [UInt8], at place: Int) -> Bool {
            expected.indices.allSatisfy { bytes[place + $0] == expected[$0] }
        }
        guard start <= end, bytes[bytes.startIndex + 4] == 0x05, number(at: start - 5) == end - start,
            bytes[start - 1] == 0, has(beforeGroup, at: end), has(afterGroup, at: groupAt + 4)
        else { return nil }
        return (GroupID(number(at: groupAt)), bytes[start..<end])
    }

    /// What the command answers with.
    package static func body(of answer: ArraySlice<UInt8>) -> Document {
        var body = DocumentBuilder(capacity: answer.count + 64)
        body.append("answer", .binary(Binary(answer)))
        body.append("ok", .double(1))
        return body.finish()
    }

    /// The message with ``body(of:)`` and no flags, for which documents are copied once instead of three times.
    package static func encoded(_ answer: GroupAnswer, requestID: Int32, responseTo: Int32) -> [UInt8] {
        var writer = ByteWriter(reserving: answer.byteCount + 128)
        writer.append(emptyAnswer[..<answerOffset])
        answer.append(to: &writer)
        let length = writer.bytes.count - answerOffset
        writer.append(emptyAnswer[answerOffset...])
        let (count, bodyAt) = (writer.bytes.count, MessageHeader.byteCount + 5)
        writer.bytes.store(Int32(count), at: 0)
        writer.bytes.store(requestID, at: 4)
        writer.bytes.store(responseTo, at: 8)
        writer.bytes.store(Int32(count - bodyAt), at: bodyAt)
        writer.bytes.store(Int32(length), at: answerOffset - 5)
        return writer.bytes
    }

    package static func encoded(_ request: GroupRequest, to group: GroupID, requestID: Int32) -> [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(request.encodedBytesMax + 128)
        MessageHeader(requestID: requestID, responseTo: 0, opCode: .message).append(to: &bytes)
        bytes.append(littleEndian: Int32(0))
        // A section of kind 0: the body.
        bytes.append(0)
        let bodyAt = bytes.count
        bytes.append(littleEndian: Int32(0))
        bytes.append(0x05)
        bytes.append(contentsOf: "cairnGroupCall\0".utf8)
        let lengthAt = bytes.count
        bytes.append(littleEndian: Int32(0))
        bytes.append(0)
        let requestAt = bytes.count
        request.append(to: &bytes)
        bytes.store(Int32(bytes.count - requestAt), at: lengthAt)
        bytes.append(0x12)
        bytes.append(contentsOf: "group\0".utf8)
        bytes.append(littleEndian: group.rawValue)
        bytes.append(littleEndian: Int32(0))
        bytes.append(0x02)
        bytes.append(contentsOf: "$db\0".utf8)
        bytes.append(littleEndian: Int32(6))
        bytes.append(contentsOf: "admin\0".utf8)
        bytes.append(0)
        bytes.store(Int32(bytes.count - bodyAt), at: bodyAt)
        bytes.store(Int32(bytes.count), at: 0)
        return bytes
    }
}
