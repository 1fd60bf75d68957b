import Algorithms
import CairnBSON
import CairnBase
import CairnProtocol

/// A logical session's UUID.
struct SessionID: Hashable {
    private(set) var high: UInt64
    private(set) var low: UInt64

    init(_ stamp: SessionStamp) {
        high = stamp.sessionHigh
        low = stamp.sessionLow
    }

    /// Nil for another key than a session's.
    init?(key: ArraySlice<UInt8>) {
        guard case .session(let high, let low) = SystemKey(key) else { return nil }
        (self.high, self.low) = (high, low)
    }

    /// Under which a part of a large write is remembered: the session itself for the first.
    ///
    /// A record is written anew whenever statements are added to it. With one for each thousand statements, that takes
    /// no longer for the last ones of a large write than for the first.
    init(_ stamp: SessionStamp, part: Int32) {
        self.init(stamp)
        guard part > 0 else { return }
        (high, low) = (Self.mix(high, UInt64(part)), Self.mix(low, ~UInt64(part)))
    }

    /// Under which a session's last commit is remembered, for a client that asks again.
    init(lastCommitOf stamp: SessionStamp) { self.init(stamp, part: .max) }

    /// Different for each part, and as evenly spread as sessions are (the finalizer of SplitMix64).
    private static func mix(_ value: UInt64, _ part: UInt64) -> UInt64 {
        var mixed = value ^ (part &* 0x9E37_79B9_7F4A_7C15)
        mixed = (mixed ^ mixed >> 30) &* 0xBF58_476D_1CE4_E5B9
        mixed = (mixed ^ mixed >> 27) &* 0x94D0_49BB_1331_11EB
        return mixed ^ mixed >> 31
    }

    var key: SystemKey { .session(high: high, low: low) }
}

/// What a session's last retryable write did in this group, so that a retry is answered and not carried out again.
///
/// ```
/// format u8 = 1 ‖ expired u8 ‖ transaction number i64 ‖ milliseconds u64
/// count u32 ‖ (first statement i32 ‖ last statement i32) …
/// count u32 ‖ (statement i32 ‖ n i32 ‖ nModified i32 ‖ flags u8 ‖ [upserted: BSON {"": value}] ‖ [image: BSON]
///     ‖ [after: length u32 ‖ bytes]) …
/// ```
///
/// Statements whose result is the usual one (`n` 1, the rest as the statement's kind has it) need no entry of their own.
/// An entry whose statement is negative and in no range is a fence (`Repetition`): the complement of its sender, and
/// its number as `n`. Older releases keep it and never ask for it.
struct SessionRecord: Hashable {
    var transactionNumber: Int64
    /// Wall clock of the last write.
    var milliseconds: UInt64
    /// The results were dropped for their age; a retry can only be told that.
    var isExpired = false
    /// Executed statements as sorted, disjoint, non-adjacent ranges.
    private(set) var executed: [ClosedRange<Int32>] = []
    private var results = StatementResults()

    init(transactionNumber: Int64, milliseconds: UInt64) {
        self.transactionNumber = transactionNumber
        self.milliseconds = milliseconds
    }

    /// The result of a statement, or nil when it was not executed.
    func result(of statement: Int32) -> StatementResult? {
        isExecuted(statement) ? results[statement] ?? StatementResult() : nil
    }

    private func isExecuted(_ statement: Int32) -> Bool {
        let at = rangeIndex(statement)
        return at < executed.count && executed[at].contains(statement)
    }

    /// Notes that a statement was executed, or how far it is.
    mutating func add(_ statement: Int32, _ result: StatementResult) {
        if !result.isUsual {
            results[statement] = result
        } else if !results.isEmpty {
            results[statement] = nil
        }
        let at = rangeIndex(statement)
        if at < executed.count, executed[at].contains(statement) { return }
        var new = statement...statement
        if at < executed.count, executed[at].lowerBound - 1 == statement {
            new = statement...executed[at].upperBound
            executed.remove(at: at)
        }
        if at > 0, executed[at - 1].upperBound + 1 == statement {
            executed[at - 1] = executed[at - 1].lowerBound...new.upperBound
        } else {
            executed.insert(new, at: at)
        }
    }

    /// Senders that are fenced at most; a client's retries make two or three.
    private static let fencesMax = 64

    /// A client may give its statements negative numbers, too.
    private func isFence(_ entry: Int32) -> Bool { entry < 0 && !isExecuted(entry) }

    private var fences: [Int32] { results.statements.prefix { $0 < 0 }.filter(isFence) }

    mutating func addFence(_ repetition: Repetition) {
        let entry = ~repetition.sender
        guard isFence(entry) else { return }
        let others = fences.filter { $0 != entry }
        if others.count >= Self.fencesMax, let one = others.max() { results[one] = nil }
        results[entry] = StatementResult(n: repetition.number)
    }

    /// Whether a later copy of a request may have been answered. A first copy names no sender, so any fence stops it:
    /// who still waits for that one sends it again.
    func isFenced(_ repetition: Repetition?) -> Bool {
        guard let repetition else { return !fences.isEmpty }
        return results[~repetition.sender].map { repetition.number < $0.n } ?? false
    }

    /// Adds what another group did under the same number.
    mutating func add(_ other: SessionRecord) {
        isExpired = isExpired || other.isExpired
        for entry in fences + other.results.statements where other.isExecuted(entry) && !isExecuted(entry) {
            results[entry] = other.results[entry]
        }
        // The groups of a spread collection have a statement by turns, so that there are thousands of ranges.
        var (own, others) = (executed[...], other.executed[...])
        executed = []
        while let first = own.first ?? others.first {
            let isOthers = others.first.map { $0.lowerBound <= first.lowerBound } ?? false
            let next = isOthers ? others.removeFirst() : own.removeFirst()
            if let last = executed.last, Int(next.lowerBound) <= Int(last.upperBound) + 1 {
                executed[executed.count - 1] = last.lowerBound...max(last.upperBound, next.upperBound)
            } else {
                executed.append(next)
            }
        }
    }

    /// Whether a statement about many documents of the collection has come a part of its way.
    func isUnderWay(in collection: CollectionID) -> Bool {
        results.unfinished.contains { results[$0]?.after?.starts(with: KeySpace.prefix(collection, .records)) == true }
    }

    var hasUnfinishedStatement: Bool { !results.unfinished.isEmpty }

    /// About those of its encoding.
    var byteCount: Int { 32 + executed.count * 8 + results.byteCount + results.imageBytes }

    /// The record that is left of one whose results are too old to keep.
    func expired() -> SessionRecord {
        var record = SessionRecord(transactionNumber: transactionNumber, milliseconds: milliseconds)
        record.isExpired = true
        return record
    }

    /// The statements that were executed, in order.
    var statements: [Int32] { executed.flatMap { Array($0) } }

    /// The first range that ends at or after `statement`.
    private func rangeIndex(_ statement: Int32) -> Int { executed.partitioningIndex { $0.upperBound >= statement } }

    func encoded() -> [UInt8] {
        var writer = ByteWriter(reserving: byteCount)
        writer.append(1 as UInt8)
        writer.append(isExpired ? 1 : 0 as UInt8)
        writer.append(transactionNumber)
        writer.append(milliseconds)
        writer.append(UInt32(executed.count))
        for range in executed {
            writer.append(range.lowerBound)
            writer.append(range.upperBound)
        }
        results.append(to: &writer)
        return writer.bytes
    }

    /// A record without its statements, whose results may be megabytes to check.
    init(headOf bytes: ArraySlice<UInt8>) throws(ProtocolError) {
        var reader = ByteReader(bytes)
        try self.init(headFrom: &reader)
    }

    private init(headFrom reader: inout ByteReader) throws(ProtocolError) {
        guard try reader.integer(UInt8.self) == 1 else { throw ProtocolError("session record: format") }
        isExpired = try reader.integer(UInt8.self) == 1
        transactionNumber = try reader.integer(Int64.self)
        milliseconds = try reader.integer(UInt64.self)
    }

    /// The whole record if it is of the same write as `stamp`, else its head.
    init(decoding bytes: ArraySlice<UInt8>, for stamp: SessionStamp) throws(ProtocolError) {
        let head = try SessionRecord(headOf: bytes)
        self = head.transactionNumber == stamp.transactionNumber ? try SessionRecord(decoding: bytes) : head
    }

    /// - Throws: ``ProtocolError``.
    init(decoding bytes: ArraySlice<UInt8>) throws(ProtocolError) {
        var reader = ByteReader(bytes)
        try self.init(headFrom: &reader)
        for _ in 0..<(try reader.count(ofAtLeast: 8)) {
            let first = try reader.integer(Int32.self)
            let last = try reader.integer(Int32.self)
            guard first <= last, executed.last.map({ $0.upperBound < first }) ?? true else {
                throw ProtocolError("session record: ranges")
            }
            executed.append(first...last)
        }
        results = try StatementResults(from: &reader)
        try reader.expectEnd()
    }
}
