import CairnBSON
import CairnBase

/// Asks a group for the documents of a collection in a range of its keys, in the collection's natural order.
///
/// Keys mean something only to the group that has given them out.
package struct BackupBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    /// - Parameter known: what the asker has of the range: its documents at a version, and how many they were.
    package init(from lower: Binary?, to upper: Binary?, isCapped: Bool, known: (version: Version, count: Int)?) {
        var body: Document = ["capped": .bool(isCapped)]
        if let lower { body.append("from", .binary(lower)) }
        if let upper { body.append("to", .binary(upper)) }
        if let known {
            body.append("since", Value(bitsOf: known.version.rawValue))
            body.append("count", Value(known.count))
        }
        document = body
    }

    package var lower: Binary? { document["from"]?.asBinary }
    /// The first key that is not wanted.
    package var upper: Binary? { document["to"]?.asBinary }
    package var isCapped: Bool { document["capped"]?.asBool == true }
    /// Documents that were last written at or before this version are given as references.
    package var since: Version? { version("since") }
    package var knownCount: Int? { document["count"]?.intExactly }
}

/// The answer to a ``BackupBody``.
package struct BackupPage: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(entries: [UInt8]?, count: Int, changedCount: Int, documentBytes: Int, resume: ArraySlice<UInt8>?) {
        var builder = DocumentBuilder(capacity: (entries?.count ?? 0) + (resume?.count ?? 0) + 128)
        builder.append("count", count)
        builder.append("changed", changedCount)
        builder.append("bytes", documentBytes)
        if let resume { builder.append("resume", .binary(Binary(resume))) }
        if let entries { builder.append("entries", .binary(Binary(entries))) }
        document = builder.finish()
    }

    /// BSON documents, one after the other. A reference is `{"": ID}`, and any other entry begins with its `_id`.
    /// Where records have births, `{births: BirthList}` comes last.
    ///
    /// Nil if the range is just as the asker knows it.
    package var entries: ArraySlice<UInt8>? { document["entries"]?.asBinary?.data }
    package var count: Int { Int(number("count")) }
    /// How many of the entries are no references.
    package var changedCount: Int { Int(number("changed")) }
    /// Of all documents that the entries stand for.
    package var documentBytes: Int { Int(number("bytes")) }
    /// The key at which the page has ended before the end of the range.
    package var resume: Binary? { document["resume"]?.asBinary }
}

/// The number of a session's last write or transaction, which a restored cluster must not carry out a second time.
package struct SessionMark: OperationBody {
    /// So many are restored in one log entry.
    package static let countMax = 500

    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(_ stamp: SessionStamp, isTransaction: Bool) {
        document = [
            "session": .binary(stamp.uuid), "number": .int64(stamp.transactionNumber),
            "transaction": .bool(isTransaction),
        ]
    }

    /// Nil if the document is no such mark.
    package var stamp: SessionStamp? {
        document["session"]?.asBinary.flatMap { SessionStamp(session: $0.data, transactionNumber: number("number")) }
    }

    package var isTransaction: Bool { document["transaction"]?.asBool == true }
}
