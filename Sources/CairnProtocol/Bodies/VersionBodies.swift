import CairnBSON
import CairnBase

/// Asks a group never to commit at or below a version any more.
package struct PromiseBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(atLeast version: Version) { document = ["at": Value(bitsOf: version.rawValue)] }

    /// The version is to be no lower than this one.
    package var atLeast: Version? { version("at") }
}

/// The version that a group has promised. It is at or above that of everything acknowledged so far.
package struct PromiseReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(version: Version) { document = ["version": Value(bitsOf: version.rawValue)] }

    package func promised() throws(QueryError) -> Version { Version(UInt64(bitPattern: try required("version"))) }
}

/// The answer to ``GroupOperation/closeVersion``: it has one of its two versions.
package struct ClosedVersionReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(last: Version) { document = ["last": Value(bitsOf: last.rawValue)] }

    package init(newest: Version) { document = ["newest": Value(bitsOf: newest.rawValue)] }

    /// A replica that has applied this version has all that a read at the closed one sees.
    package var last: Version? { version("last") }
    /// Nothing was closed, because this later version is acknowledged already.
    package var newest: Version? { version("newest") }
}

/// Asks for ``GroupOperation/stagedHorizon``.
package struct HorizonBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(doubting groups: [GroupID]) { document = groups.isEmpty ? Document() : ["groups": Value(groups)] }

    /// The groups whose versions the sender does not know, or cannot follow.
    package var doubted: [GroupID] { document["groups"]?.groups ?? [] }
}

/// The answer to ``GroupOperation/stagedHorizon``, with the reply's time: how far a leader has applied its log. All
/// that the group has acknowledged is there, applied or staged.
package struct AppliedState: Sendable {
    package let version: Version
    private let body: Document

    package init(_ reply: GroupReply) { (version, body) = (reply.time, reply.body) }

    /// - Parameters:
    ///   - horizon: as a ``PromiseReply`` has it.
    ///   - doubtful: the collections written by staged transactions in which a doubted group takes part.
    package static func reply(horizon: Version, wallMilliseconds: UInt64, doubtful: [CollectionID]) -> GroupReply {
        var builder = DocumentBuilder()
        builder.append("version", Value(bitsOf: horizon.rawValue))
        builder.append("wall", Value(bitsOf: wallMilliseconds))
        if !doubtful.isEmpty { builder.append("doubtful", BSONArray(doubtful.map { .int64(Int64($0.rawValue)) })) }
        return GroupReply(body: builder.finish())
    }

    package var hasStaged: Bool { PromiseReply(body).version("version") != version }

    /// The leader's wall clock.
    package var wallMilliseconds: Int64? { body["wall"]?.int64Exactly }

    package var doubtful: [CollectionID] {
        (body["doubtful"]?.asArray ?? []).compactMap { $0.int64Exactly.flatMap(UInt32.init(exactly:)) }
            .map { CollectionID($0) }
    }
}

/// The snapshots that a router's cursors still read at.
package struct SnapshotsBody: OperationBody {
    /// For so long a replica keeps a snapshot after it was last named.
    package static let leaseMilliseconds: UInt64 = 40_000

    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(_ versions: [Version]) {
        document = ["versions": .array(BSONArray(versions.map { Value(bitsOf: $0.rawValue) }))]
    }

    package var versions: [Version] {
        (document["versions"]?.asArray ?? []).compactMap(\.int64Exactly).map { Version(UInt64(bitPattern: $0)) }
    }
}
