import CairnBSON

/// What a change stream watches, and what groups record for it: the cluster, a database or a collection, by name.
package struct WatchScope: Hashable, Sendable, CustomStringConvertible {
    /// Nothing, `database`, or `database.collection`. No database has a dot in its name.
    package let name: [UInt8]

    package static let cluster = WatchScope(name: [])

    package init(name: [UInt8]) { self.name = name }

    /// - Parameter name: a database's, or a collection's full one.
    package init(_ name: String) { self.name = Array(name.utf8) }

    package var isCollection: Bool { name.contains(UInt8(ascii: ".")) }

    /// The next scope that has all of this one; nil for the cluster.
    package var wider: WatchScope? {
        name.isEmpty ? nil : WatchScope(name: Array(name[..<(name.firstIndex(of: UInt8(ascii: ".")) ?? 0)]))
    }

    /// Itself and those that have all of it.
    package var withWider: [WatchScope] { Array(sequence(first: self, next: \.wider)) }

    package var description: String { name.isEmpty ? "the cluster" : String(decoding: name, as: UTF8.self) }
}

extension CollectionDescriptor {
    package var scope: WatchScope { WatchScope(namespace) }

    /// Whether the collection keeps its documents before and after each change for streams.
    package var keepsImages: Bool { options["changeStreamPreAndPostImages"]?.asDocument?["enabled"] == true }
}

extension QueryError {
    /// A stream cannot begin at a time at which nobody watched.
    package static func unrecorded(_ scope: WatchScope, _ reason: String) -> QueryError {
        QueryError(
            .changeStreamHistoryLost,
            "changes of \(scope) were not recorded at the time at which the stream is to begin, and \(reason). Read "
                + "the documents anew and watch from now; change-streams.record: always records all from the start")
    }
}
