import ArgumentParser
import CairnBSON

/// `cairn find`: a look at a collection.
struct Find: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Show the documents of a collection that match a filter.",
        usage: "cairn find <collection> [<filter>] [<options>] [<address>]",
        discussion: """
            A terminal gets a table of the first \(rowsOnTerminal), a pipe gets all as lines of extended JSON.

                cairn find hill.stones '{"weight": {"$gt": 10}}' --sort '{"weight": -1}' --limit 5
            """)

    private static let rowsOnTerminal = 20

    @OptionGroup var query: QueryOptions
    @OptionGroup var printer: DocumentPrinter

    func run() async throws {
        let shownMax = printer.showsTables && query.limit == nil ? Self.rowsOnTerminal : .max
        // One more than is shown tells whether there are more.
        let command = try shownMax == .max ? query.command : query.command.appending("limit", Value(shownMax + 1))
        try await NodeSession.open(try query.cluster) { session in
            var count = 0
            let first = try await session.run(command.appending("batchSize", 10_000), in: query.name.database)
            try await session.drain(cursorIn: first) { batch in
                try printer.print(Array(batch.prefix(max(0, shownMax - count))))
                count += batch.count
            }
            if count == 0 { _ = try await session.listing(of: query.name) }
            guard printer.showsTables else { return }
            if count == 0 { print("no document matches") }
            if count > shownMax { print("these are the first \(shownMax); --limit 0 shows all") }
        }
    }
}
