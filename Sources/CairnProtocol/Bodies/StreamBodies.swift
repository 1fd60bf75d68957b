import CairnBSON
import CairnBase

/// Has a group record what changes in some scopes, or go on with that.
package struct RecordBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(_ scopes: [WatchScope]) { document = ["scopes": Value(listing: scopes)] }

    package var scopes: [WatchScope] { scopes("scopes") ?? [] }
}

/// The answer to a ``RecordBody``.
package struct RecordReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(since: [Version], lost: Version) {
        document = [
            "since": .array(BSONArray(since.map { Value(bitsOf: $0.rawValue) })), "lost": Value(bitsOf: lost.rawValue),
        ]
    }

    /// For each scope: all that changed there after this version was recorded.
    package var since: [Version] {
        (document["since"]?.asArray ?? []).map { Version(UInt64(bitPattern: $0.int64Exactly ?? 0)) }
    }
    /// Records up to this version are not kept any more.
    package var lost: Version { version("lost") ?? .zero }
}

/// Asks for a page of a group's change log.
package struct EventsBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    /// - Parameter scopes: nil for all that is recorded.
    package init(after position: ChangePosition, in scopes: [WatchScope]?, bytesMax: Int) {
        var builder = DocumentBuilder()
        builder.append("after", .binary(Binary(position.bytes)))
        builder.append("bytes", .int64(Int64(bytesMax)))
        if let scopes { builder.append("scopes", Value(listing: scopes)) }
        document = builder.finish()
    }

    /// The same, for which the group sees to it that nothing more comes up to that version.
    package func resolving(_ version: Version) -> EventsBody {
        EventsBody(document.appending("through", Value(bitsOf: version.rawValue)))
    }

    /// The same, which waits some seconds for a record, or until that reader asks again.
    package func waiting(as reader: UInt64) -> EventsBody {
        EventsBody(document.appending("reader", Value(bitsOf: reader)))
    }

    package var after: ChangePosition { position("after") }
    package var scopes: [WatchScope]? { scopes("scopes") }
    /// The record that crosses this line is the last.
    package var bytesMax: Int { Int(clamping: number("bytes")) }
    package var through: Version? { version("through") }
    package var reader: UInt64? { unsigned("reader") }
}

/// The answer to an ``EventsBody``; its documents are ``ChangeRecord``s.
package struct EventsReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(positions: [ArraySlice<UInt8>], read: ChangePosition, isAtEnd: Bool, lost: Version, seen: Version) {
        document = [
            "read": .binary(Binary(read.bytes)), "atEnd": .bool(isAtEnd), "lost": Value(bitsOf: lost.rawValue),
            "seen": Value(bitsOf: seen.rawValue), "positions": Value(listing: positions),
        ]
    }

    package var positions: [ChangePosition] { positions("positions") }
    /// Up to here the log has nothing else that was asked for, and never will.
    package var read: ChangePosition { position("read") }
    /// Whether that is as far as the group can tell, and not only the end of a page.
    package var isAtEnd: Bool { document["atEnd"] == true }
    /// See ``RecordReply/lost``.
    package var lost: Version { version("lost") ?? .zero }
    /// The version that the group had applied.
    package var seen: Version { version("seen") ?? .zero }
}

/// One step of filling a change log with what changed before its recording began. Replies have this shape too.
package struct BackfillBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    /// - Parameter positions: of the records that travel with it.
    package init(_ scope: WatchScope, since: Version, resume: [UInt8]?, positions: [ChangePosition] = []) {
        var body: Document = [
            "scope": .binary(Binary(scope.name)), "since": Value(bitsOf: since.rawValue),
            "positions": Value(listing: positions.map { $0.bytes[...] }),
        ]
        if let resume { body.append("resume", .binary(Binary(resume))) }
        document = body
    }

    package var scope: WatchScope { WatchScope(name: Array(document["scope"]?.asBinary?.data ?? [])) }
    package var since: Version { version("since") ?? .max }
    /// Where the next step begins; nil before the first and after the last.
    package var resume: [UInt8]? { document["resume"]?.asBinary.map { Array($0.data) } }
    package var positions: [ChangePosition] { positions("positions") }
}

/// Has a group delete its records up to a version, and end the recordings that nobody has asked for.
package struct TrimBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(through version: Version) { document = ["through": Value(bitsOf: version.rawValue)] }

    package var through: Version { version("through") ?? .zero }
}

extension OperationBody {
    fileprivate func scopes(_ name: String) -> [WatchScope]? {
        document[name]?.asArray?.compactMap(\.asBinary).map { WatchScope(name: Array($0.data)) }
    }

    fileprivate func position(_ name: String) -> ChangePosition {
        document[name]?.asBinary.flatMap { ChangePosition(bytes: $0.data) } ?? ChangePosition(after: .zero)
    }

    fileprivate func positions(_ name: String) -> [ChangePosition] {
        (document[name]?.asArray ?? []).compactMap { $0.asBinary.flatMap { ChangePosition(bytes: $0.data) } }
    }
}

extension Value {
    fileprivate init(listing bytes: [ArraySlice<UInt8>]) { self = .array(BSONArray(bytes.map { .binary(Binary($0)) })) }

    fileprivate init(listing scopes: [WatchScope]) { self.init(listing: scopes.map { $0.name[...] }) }
}
