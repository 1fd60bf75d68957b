import CairnBSON
import CairnBase

/// What one request of a collection's copy is about; see ``GroupOperation/changes`` and ``GroupOperation/adopt``.
public enum CopyShare: String, Sendable {
    /// The documents as they are.
    case documents
    /// The keys of what was written or deleted, as `{k: binary}`: two bytes that mean nothing, and the encoded `_id`.
    case keys
    /// What sessions did last, as `{k: binary, r: binary}`: the session and its record.
    case sessions

    /// The slot of the document that one of ``keys`` names.
    package static func slot(ofKey key: Document) -> UInt16 {
        HashSlot.slot(ofEncodedKey: key["k"]?.asBinary?.data.dropFirst(MemoryLayout<UInt16>.size) ?? [])
    }
}

/// Asks an original for a page of what its copy lacks, or gives the copy such a page.
package struct CopyBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    /// Of ``GroupOperation/changes``.
    package init(reading share: CopyShare, since: Version?, resume: Binary?) {
        var body: Document = ["share": .text(share.rawValue)]
        if let since { body.append("since", Value(bitsOf: since.rawValue)) }
        if let resume { body.append("resume", .binary(resume)) }
        document = body
    }

    /// Of ``GroupOperation/adopt``, which is a write like others.
    package init(adopting share: CopyShare, makesWay: Bool) {
        document = WriteBody(makesWay: makesWay).document.appending("share", .text(share.rawValue))
    }

    /// - Throws: code 2 when the request does not say.
    package func share() throws(QueryError) -> CopyShare {
        guard let share = document["share"]?.stringValue.flatMap(CopyShare.init(rawValue:)) else {
            throw QueryError(.badValue, "a request of a copy needs a share: documents, keys or sessions")
        }
        return share
    }

    /// Only what was written after this version is wanted; nil for everything.
    package var since: Version? { version("since") }
    package var resume: Binary? { document["resume"]?.asBinary }
}

/// Has statements about many documents come to their end, and new ones wait in their routers.
package struct QuiesceBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(milliseconds: UInt64) { document = ["milliseconds": Value(bitsOf: milliseconds)] }

    /// For how long none may begin; 0 lets them begin again.
    package var milliseconds: UInt64? { document["milliseconds"]?.int64Exactly.flatMap { UInt64(exactly: $0) } }
}

/// The answer to a ``QuiesceBody``.
package struct QuiesceReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(isQuiet: Bool) { document = ["quiet": .bool(isQuiet)] }

    /// Whether no such statement is under way.
    package var isQuiet: Bool { document["quiet"]?.asBool == true }
}
