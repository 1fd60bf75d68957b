import ArgumentParser
import CairnBSON

/// `cairn convert`: another natural order for a collection.
struct Convert: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Give a collection the order of insertion, or that of _id.",
        discussion: """
            The collection is copied while clients use it, so the nodes need room for it twice. When it gets the order \
            of insertion, the documents that it has stay in the order of their _id, and new ones come behind them.
            """)

    enum Order: String, ExpressibleByArgument, CaseIterable {
        case insertion
        case id = "_id"
    }

    @Argument(
        help: ArgumentHelp("DATABASE.COLLECTION", valueName: "collection"), transform: CollectionName.init(argument:))
    var name: CollectionName

    @Option(help: "The order in which a query without a sort is to give the documents.")
    var order = Order.insertion

    @OptionGroup var cluster: ClusterOption

    func run() async throws {
        let command: Document = ["cairnConvert": Value(name.collection), "order": Value(order.rawValue)]
        let reply = try await NodeSession.open(cluster) { try await $0.run(command, in: name.database) }
        print("\(name) \(reply["converted"] == true ? "is now" : "was already") in the order of \(order.rawValue)")
    }
}
