import CairnBSON
import CairnQuery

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
