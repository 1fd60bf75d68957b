import CairnBSON
import CairnQuery

/// A command that the groups' data or the catalog answers: what is known about it, and what carries it out.
package final class RoutedCommand: Sendable {
    /// Which of the ways without a task the simple cases of a command take; see `SingleCommand.swift`.
    enum ShortWay {
        case insert, update, find, aggregate
    }

    package let specification: CommandSpecification
    let shortWay: ShortWay?
    let run: @Sendable (Router, ClientCommand) async throws(QueryError) -> Document

    init(
        _ specification: CommandSpecification, shortWay: ShortWay? = nil,
        run: @escaping @Sendable (Router, ClientCommand) async throws(QueryError) -> Document
    ) {
        self.specification = specification
        self.shortWay = shortWay
        self.run = run
    }

    package static let all = reads + writes + collections + indexes + reports + transactions

    private static let byName = Dictionary(
        uniqueKeysWithValues: all.flatMap { command in
            ([command.specification.name] + command.specification.aliases).map { ($0, command) }
        })

    static func named(_ name: String) -> RoutedCommand? { byName[name] }
}
