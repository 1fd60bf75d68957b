import CairnBSON
import CairnBase

/// A collection's descriptor, for a group that lacks it or has an older one.
package struct InstallBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(descriptor: CollectionDescriptor) {
        document = descriptor.isSealed ? descriptor.document.appending("yields", true) : descriptor.document
    }

    package func descriptor() throws(ProtocolError) -> CollectionDescriptor { try CollectionDescriptor(document) }

    /// Whether it fails, with code 117, while a statement about many documents of the collection is under way. A
    /// seal does, which would cut the statement short.
    package var yields: Bool { document["yields"]?.asBool == true }

    /// - Parameter epoch: of the descriptor that the group has now.
    package static func reply(epoch: UInt64) -> GroupReply { GroupReply(body: ["epoch": Value(bitsOf: epoch)]) }

    /// The reply of a group that has a newer descriptor than it was given.
    package static func reply(newer: CollectionDescriptor) -> GroupReply {
        GroupReply(body: ["epoch": Value(bitsOf: newer.epoch), "newer": .document(newer.document)])
    }

    package static func newer(in reply: GroupReply) -> CollectionDescriptor? {
        reply.body["newer"]?.asDocument.flatMap { try? CollectionDescriptor($0) }
    }
}

extension GroupRequest {
    package init(installing descriptor: CollectionDescriptor) {
        self.init(
            .installDescriptor, collection: descriptor.id, epoch: descriptor.epoch,
            body: InstallBody(descriptor: descriptor).document)
    }
}

/// Asks for one step of filling an index.
package struct BuildIndexBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(index: IndexID, resume: Binary?) {
        var body: Document = ["index": .int32(Int32(index.rawValue))]
        if let resume { body.append("resume", .binary(resume)) }
        document = body
    }

    package var index: IndexID? { index("index") }
    /// What the last step's reply said; nil for the first.
    package var resume: Binary? { document["resume"]?.asBinary }
    /// Nil leaves that to the group.
    package var documentsMax: Int? { document["steps"]?.intExactly.map { min(max($0, 1), 100_000) } }
}

/// How far a walk over a collection has come: the filling of an index, or a copy.
package struct StepReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    /// - Parameter resume: nil at the end.
    package init(scanned: Int, resume: ArraySlice<UInt8>? = nil, slots: Int? = nil, births: BirthList? = nil) {
        var builder = DocumentBuilder()
        builder.append("done", resume == nil)
        builder.append("scanned", Int32(scanned))
        if let resume { builder.append("resume", .binary(Binary(resume))) }
        if let slots { builder.append("slots", Int32(slots)) }
        if let births { builder.append("births", .binary(births.binary)) }
        document = builder.finish()
    }

    package var isDone: Bool { document["done"]?.asBool == true }
    /// Where the next step begins.
    package var resume: Binary? { document["resume"]?.asBinary }
    /// Documents that this step looked at.
    package var scanned: Int64 { number("scanned") }
    /// How many of the group's slots of the collection are done.
    package var slots: Int? { document["slots"]?.intExactly }
    /// Of the `count` documents of a copy's page, if their records have any.
    package func births(count: Int) -> BirthList? { BirthList(document["births"], count: count) }
}

/// Asks for one step of deleting documents whose date in an index's field is past.
package struct ExpireDocumentsBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(index: IndexID, beforeMilliseconds: Int64, documentsMax: Int, resume: Binary?) {
        var body: Document = [
            "index": .int32(Int32(index.rawValue)), "before": .date(milliseconds: beforeMilliseconds),
            "limit": .int32(Int32(clamping: documentsMax)),
        ]
        if let resume { body.append("after", .binary(resume)) }
        document = body
    }

    package var index: IndexID? { index("index") }
    /// A document goes when one of the dates in its field is at or before this one.
    package var beforeMilliseconds: Int64? { if case .date(let date)? = document["before"] { date } else { nil } }
    package var documentsMax: Int { min(max(document["limit"]?.intExactly ?? 1_000, 1), 100_000) }
    /// The entry of the index that the step before has come to.
    package var resume: Binary? { document["after"]?.asBinary }
}

/// What came of one such step.
package struct ExpireDocumentsReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    /// - Parameter next: where the next step is to go on; nil when there is no more.
    package init(deleted: Int, next: Binary?) {
        let body: Document = ["n": .int32(Int32(deleted)), "more": .bool(next != nil)]
        document = next.map { body.appending("next", .binary($0)) } ?? body
    }

    package var deleted: Int64 { number("n") }
    package var next: Binary? { document["next"]?.asBinary }
}

/// Asks for one step of forgetting old retryable writes. Times are milliseconds since 1970.
package struct ExpireSessionsBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(resultsBefore: Int64, sessionsBefore: Int64, resume: Binary?) {
        var body: Document = ["before": .int64(resultsBefore), "forget": .int64(sessionsBefore)]
        if let resume { body.append("after", .binary(resume)) }
        document = body
    }

    /// A session that was last written before keeps its transaction number alone.
    package var resultsBefore: Int64 { number("before") }
    /// A session that was last written before is forgotten.
    package var sessionsBefore: Int64 { number("forget") }
    package var resume: Binary? { document["after"]?.asBinary }
}

/// What came of one such step.
package struct ExpireSessionsReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(expired: Int, forgotten: Int, resume: [UInt8]?) {
        var body: Document = ["expired": Value(expired), "forgotten": Value(forgotten)]
        if let resume { body.append("next", .binary(Binary(resume))) }
        document = body
    }

    /// Where the next step begins; nil at the end.
    package var resume: Binary? { document["next"]?.asBinary }
}

/// Who takes part in a group, as its leader says.
package struct MembersReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(nodes: [NodeID], voters: [NodeID], sharedRules: String?, appliedIndex: UInt64) {
        func list(_ nodes: [NodeID]) -> Value { .array(BSONArray(nodes.map { Value(bitsOf: $0.rawValue) })) }
        document = [
            "nodes": list(nodes), "voters": list(voters), "rules": sharedRules.map { .text($0) } ?? .null,
            "applied": .int64(Int64(clamping: appliedIndex)),
        ]
    }

    /// All that hold a replica, with a vote or without.
    package var nodes: [NodeID] {
        (document["nodes"]?.asArray ?? []).compactMap(\.int64Exactly).map { NodeID(UInt64(bitPattern: $0)) }
    }

    /// The version of the collation rules that all nodes have; nil while they differ.
    package var sharedRules: String? { document["rules"]?.stringValue }
    /// How far the leader has applied its log.
    package var appliedIndex: UInt64 { UInt64(clamping: number("applied")) }
}
