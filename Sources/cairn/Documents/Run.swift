import ArgumentParser
import CairnBSON
import CairnClient
import CairnExchange

/// `cairn run`: any command, and its reply.
struct Run: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Run a command in a database, and show the reply.",
        discussion: """
            A terminal gets a table, a pipe gets extended JSON. Of a reply with a cursor all documents are shown. The \
            exit code is 1 when the command or one of its writes has failed.

                cairn run hill listCollections
                cairn run hill '{"createIndexes": "stones", "indexes": [{"key": {"kind": 1}, "name": "kind"}]}'
            """)

    @Argument(help: "The database; admin for what concerns the cluster.")
    var database: String

    @Argument(help: "The command in JSON, or the name of one that needs no argument.", transform: Self.command)
    var command: Document

    @OptionGroup var cluster: ClusterOption
    @OptionGroup var printer: DocumentPrinter

    private static func command(_ text: String) throws -> Document {
        try !text.isEmpty && text.allSatisfy { $0.isLetter || $0 == "_" } ? [text: 1] : Document(argument: text)
    }

    func run() async throws {
        try await NodeSession.open(cluster) { session in
            let reply = try await session.reply(to: command, in: database)
            let failure = ClientError.inside(reply)
            if reply["cursor"]?.asDocument != nil, command.first?.name != "bulkWrite" {
                try await session.drain(cursorIn: reply, printer.print)
            } else if reply["ok"]?.isTruthy == true {
                try printer.print(reply: reply)
            }
            if let failure { throw NodeCommandFailure("\(failure)".printable) }
            if let count = reply["nErrors"]?.intExactly, count > 0 {
                throw NodeCommandFailure("\(count) of the writes failed")
            }
        }
    }
}
