import CairnBSON
import CairnBase

/// The body of one operation's request or reply, with a property for each of its fields.
///
/// Routers and replicas both go through these types, so only this module knows the names of the fields. A body is a
/// view of its document: a field is looked up when it is asked for, and one that a newer node has added is passed over.
package protocol OperationBody: Sendable {
    var document: Document { get }

    init(_ document: Document)
}

extension OperationBody {
    /// A number without which the reply is of no use.
    func required(_ name: String) throws(QueryError) -> Int64 {
        guard let number = document[name]?.int64Exactly else {
            throw QueryError(.internalError, "a group's answer has no \(name)")
        }
        return number
    }

    func number(_ name: String) -> Int64 { document[name]?.int64Exactly ?? 0 }

    /// A number that travels as the bits of an int64.
    func unsigned(_ name: String) -> UInt64? { document[name]?.int64Exactly.map { UInt64(bitPattern: $0) } }

    func version(_ name: String) -> Version? { unsigned(name).map { Version(rawValue: $0) } }

    func index(_ name: String) -> IndexID? {
        document[name]?.int64Exactly.flatMap { UInt16(exactly: $0) }.map { IndexID($0) }
    }

    func documents(_ name: String) -> [Document] { (document[name]?.asArray ?? []).compactMap(\.asDocument) }
}

extension Value {
    init(bitsOf number: UInt64) { self = .int64(Int64(bitPattern: number)) }

    init(listing documents: [Document]) { self = .array(BSONArray(documents.map { .document($0) })) }
}

extension GroupReply {
    package init(_ body: some OperationBody, documents: [Document] = []) {
        self.init(body: body.document, documents: documents)
    }
}
