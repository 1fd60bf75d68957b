import CairnBSON
import CairnProtocol
import CairnStorage

/// One step of the walk through the sessions' records. There may be as many as clients ever had sessions, with any
/// number of deleted ones between them, so another thread takes the step where it is long.
struct SessionExpiry: Sendable {
    static let recordsMax = 2_000
    /// The record that reaches this is a step's last.
    static let bytesMax = 1 << 20

    /// The sessions whose records were old enough to be shrunk or removed.
    private(set) var due: [SessionID] = []
    /// Behind which session the next step begins; nil after the last.
    private(set) var next: [UInt8]?

    init(_ asked: ExpireSessionsBody, in view: ReadView) throws {
        let lower = SystemKey.prefix(.session) + (asked.resume.map { Array($0.data) + [0] } ?? [])
        let cursor = try view.range(lower: lower[...], upper: SystemKey.prefixEnd(.session)[...])
        let (shrinksBefore, removesBefore) = (asked.resultsBefore, asked.sessionsBefore)
        var (count, bytes) = (0, 0)
        while next == nil, try cursor.next() {
            let value = cursor.value
            let head = try SessionRecord(headOf: value)
            if head.milliseconds < removesBefore || (head.milliseconds < shrinksBefore && !head.isExpired),
                let session = SessionID(key: cursor.key)
            {
                due.append(session)
            }
            (count, bytes) = (count + 1, bytes + value.count)
            if count == Self.recordsMax || bytes >= Self.bytesMax {
                next = Array(cursor.key.dropFirst(KeySpace.prefixBytes))
            }
        }
    }

    /// Shrinks records that are old, and removes those that are older still.
    ///
    /// It looks at some of them and answers where to go on (`next`), if there are more.
    static func execute(_ request: GroupRequest, _ write: inout WriteOperation) throws -> GroupReply {
        let (term, view) = (write.term, write.view)
        // Both were counted back from a wall clock that may have been set since the term began.
        let excess = Int64(clamping: term.ages.excess(write.context))
        let asked = ExpireSessionsBody(request.body)
        let (shrinksBefore, removesBefore) = (asked.resultsBefore - excess, asked.sessionsBefore - excess)
        let step = try write.prepared?.oldSessions ?? SessionExpiry(asked, in: view)
        // A session may have written since. All are read before the first write, while the request can be offloaded.
        let heads = try step.due.map { try view.get($0.key.bytes[...]).map { try SessionRecord(headOf: $0) } }
        var (shrunk, removed) = (0, 0)
        for case (let session, let head?) in zip(step.due, heads) {
            if head.milliseconds < removesBefore {
                write.delete(session.key.bytes)
                removed += 1
            } else if head.milliseconds < shrinksBefore, !head.isExpired {
                write.put(session.key.bytes, head.expired().encoded()[...])
                shrunk += 1
            } else {
                continue
            }
            term.sessions.remove(session)
        }
        for copy in asked.resume == nil ? term.adoptedSessions.expired(in: term.catalog, write.context) : [] {
            let prefix = AdoptedSessions.prefix(copy)
            guard try !write.view.isEmpty(prefix: prefix) else { continue }
            write.beginApplying()
            term.deleteRange(from: prefix, to: ByteOrder.successor(ofPrefix: prefix)!)
        }
        return GroupReply(ExpireSessionsReply(expired: shrunk, forgotten: removed, resume: step.next))
    }
}
