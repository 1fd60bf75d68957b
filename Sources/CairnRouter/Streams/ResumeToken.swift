import CairnBSON
import CairnBase
import CairnProtocol

/// How far a stream has come: `{_data: hex(0x82 ‖ seconds u32 ‖ increment u32 ‖ 1 ‖ position ‖ part u16)}`. The texts sort
/// as the places do.
///
/// The time in front is as in MongoDB's tokens, from which connectors read it. Level 6 knows tokens only without it.
///
/// One change may become several events: the fragments of a large one, and the `invalidate` after a drop.
struct ResumeToken: Comparable, Sendable {
    let position: ChangePosition
    /// Which of the change's events; fragments count from 1.
    let part: UInt16

    /// The change's own event, or the last fragment of it.
    static let whole = UInt16.max - 2
    static let invalidate = UInt16.max - 1
    /// After all of them.
    static let past = UInt16.max

    private static let format: UInt8 = 1
    private static let timeMark: UInt8 = 0x82
    private static let digits = Array("0123456789ABCDEF".utf8)

    init(_ position: ChangePosition, _ part: UInt16 = past) { (self.position, self.part) = (position, part) }

    /// The place before all that happened at a time or later.
    init(before time: Timestamp) {
        let last = Version(time)
        self.init(ChangePosition(after: Timestamp(last).rawValue < time.rawValue ? last : Version(last.rawValue - 1)))
    }

    init(parsing token: Document) throws(QueryError) {
        guard let text = token["_data"]?.asString else {
            throw QueryError(ErrorCode(40647), "Bad resume token: it has no string _data. Give the _id of an event")
        }
        let nibbles = text.utf8.prefix(256).compactMap { Character(Unicode.Scalar($0)).hexDigitValue }
        guard nibbles.count == text.utf8.count, nibbles.count.isMultiple(of: 2) else {
            throw QueryError(.failedToParse, "resume token string was not a valid hex string")
        }
        let all = stride(from: 0, to: nibbles.count, by: 2).map { UInt8(nibbles[$0] << 4 | nibbles[$0 + 1]) }
        let bytes = all.dropFirst(all.first == Self.timeMark ? 9 : 0)
        guard bytes.first == Self.format, let position = ChangePosition(bytes: bytes.dropFirst().dropLast(2)) else {
            throw QueryError(
                .changeStreamFatalError, "the resume token is not one of Cairn's: watch from now, or from a time")
        }
        self.init(position, bytes.suffix(2).reduce(0) { $0 << 8 | UInt16($1) })
    }

    func document(withTime: Bool = true) -> Document {
        var text: [UInt8] = []
        text.reserveCapacity(112)
        let time = Timestamp(position.version).rawValue
        let head = withTime ? [Self.timeMark] + (0..<8).map { UInt8(truncatingIfNeeded: time >> (56 - 8 * $0)) } : []
        for byte in head + [Self.format] + position.bytes + [UInt8(part >> 8), UInt8(truncatingIfNeeded: part)] {
            text.append(Self.digits[Int(byte >> 4)])
            text.append(Self.digits[Int(byte & 15)])
        }
        return ["_data": .string(BSONString(String(decoding: text, as: UTF8.self)))]
    }

    /// After which position changes have to be read to go on from here.
    var readPosition: ChangePosition { part == Self.past ? position : position.shortlyBefore }

    static func < (left: Self, right: Self) -> Bool {
        left.position != right.position ? left.position < right.position : left.part < right.part
    }
}
