import CairnBSON

/// A command that the groups' data or the catalog answers: what is known about it, and what carries it out.
package final class RoutedCommand: Sendable {
    /// The commands that have a fast path; see ``FastPathOutcome``.
    enum FastPath {
        case insert, update, find, aggregate
    }

    package let specification: CommandSpecification
    let fastPath: FastPath?
    let run: @Sendable (Router, ClientCommand) async throws(QueryError) -> Document

    init(
        _ specification: CommandSpecification, fastPath: FastPath? = nil,
        run: @escaping @Sendable (Router, ClientCommand) async throws(QueryError) -> Document
    ) {
        self.specification = specification
        self.fastPath = fastPath
        self.run = run
    }

    package static let all = reads + writes + collections + indexes + reports + transactions + backups

    private static let byName = Dictionary(
        uniqueKeysWithValues: all.flatMap { command in
            ([command.specification.name] + command.specification.aliases).map { ($0, command) }
        })

    static func named(_ name: String) -> RoutedCommand? { byName[name] }
}
