import CairnBSON
import CairnBase

/// What comes with a batch of `find`, `aggregate` or `getMore`.
package struct CursorReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    /// - Parameter cursor: 0 for none.
    package init(cursor: Int64, version: Version, settled: Version? = nil) {
        var builder = DocumentBuilder(capacity: 80)
        builder.append("cursor", cursor)
        builder.append("exhausted", cursor == 0)
        builder.append("version", Int64(bitPattern: version.rawValue))
        if let settled { builder.append("settled", Int64(bitPattern: settled.rawValue)) }
        document = builder.finish()
    }

    /// Of a joint read that has the whole result.
    package init(wholeAt version: Version) { document = ["version": Value(bitsOf: version.rawValue)] }

    /// Of a joint read that would take too long: the groups have to be asked one by one.
    package static let unfinished = CursorReply(["unfinished": true])

    /// The cursor to ask for more; 0 when there is no more.
    package var cursor: Int64 { number("cursor") }
    /// The version that was read.
    package var version: Version? { version("version") }
    /// Until which version the answer is the same: nothing commits at or below it any more.
    package var settled: Version? { version("settled") }
    package var isUnfinished: Bool { document["unfinished"] == true }
}

/// Asks for a cursor's next batch.
package struct GetMoreBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(cursor: Int64, batchSize: Int) {
        document = ["cursor": .int64(cursor), "batchSize": .int32(Int32(clamping: batchSize))]
    }

    package var cursor: Int64 { number("cursor") }

    /// Nil for as many as a reply holds.
    package func batchSize() throws(QueryError) -> Int? {
        guard let given = document["batchSize"] else { return nil }
        let count = try FindBody.count(given, "batchSize")
        return count == 0 ? nil : count
    }
}

/// Closes cursors of a replica.
package struct KillCursorsBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(cursors: [Int64]) { document = ["cursors": .array(BSONArray(cursors.map { .int64($0) }))] }

    package var cursors: [Int64] { (document["cursors"]?.asArray ?? []).compactMap(\.int64Exactly) }

    package static func reply(killed: [Int64], unknown: [Int64]) -> GroupReply {
        func list(_ cursors: [Int64]) -> Value { .array(BSONArray(cursors.map { .int64($0) })) }
        return GroupReply(body: ["killed": list(killed), "unknown": list(unknown)])
    }
}

/// Ends the read that came with a ``GroupRequest/token``.
package struct InterruptBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(token: UInt64) { document = ["token": Value(bitsOf: token)] }

    package var token: UInt64? { unsigned("token") }

    package static func reply(wasFound: Bool) -> GroupReply { GroupReply(body: ["found": .bool(wasFound)]) }
}

/// Where a tailable cursor goes on in a capped collection. The group keeps nothing between two such reads.
package struct TailPlace: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(after position: UInt64, awaitMilliseconds: UInt64 = 0) {
        var place: Document = ["after": Value(bitsOf: position)]
        if awaitMilliseconds > 0 { place.append("awaitMilliseconds", Value(bitsOf: awaitMilliseconds)) }
        document = place
    }

    /// The place of the last document that was looked at; 0 before the first.
    package var position: UInt64 { UInt64(clamping: number("after")) }
    /// How long the answer waits for a document when none is there yet.
    package var awaitMilliseconds: UInt64 { UInt64(clamping: number("awaitMilliseconds")) }
}

/// What comes with the documents behind a ``TailPlace``.
package struct TailReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(position: UInt64, skipped: Int, count: UInt64, next: UInt64) {
        document = [
            "position": Value(bitsOf: position), "skipped": .int64(Int64(skipped)), "count": Value(bitsOf: count),
            "next": Value(bitsOf: next),
        ]
    }

    /// The place of the last document that was looked at.
    package func position() throws(QueryError) -> UInt64 { UInt64(bitPattern: try required("position")) }
    /// How many of the query's `skip` were passed over.
    package var skipped: Int64 { number("skipped") }
    /// How many documents the collection has.
    package var count: Int64 { number("count") }
    /// The place that the next document will get.
    package var next: UInt64? { unsigned("next") }
}
