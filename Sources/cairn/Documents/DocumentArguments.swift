import ArgumentParser
import CairnBSON
import CairnExchange
import CairnRouter

typealias CollectionName = Namespace

extension Namespace {
    init(argument text: String) throws {
        do { try self.init(parsing: text) } catch {
            throw ValidationError(text.contains(".") ? error.message : "write it as DATABASE.COLLECTION")
        }
    }
}

extension Document {
    init(argument text: String) throws {
        do { self = try ExtendedJSON.document(from: text) } catch {
            throw ValidationError("\(error); write JSON in single quotes, such as '{\"weight\": {\"$gt\": 10}}'")
        }
    }
}

extension FileFormat: ExpressibleByArgument {}
extension Compression: ExpressibleByArgument {}
extension DecimalMark: ExpressibleByArgument {}
extension DateOrder: ExpressibleByArgument {}

/// Which documents `cairn find` and `cairn export` read.
struct QueryOptions: ParsableArguments {
    @Argument(
        help: ArgumentHelp("DATABASE.COLLECTION", valueName: "collection"), transform: CollectionName.init(argument:))
    var name: CollectionName

    @Argument(
        help: ArgumentHelp(
            "A filter in JSON, and any node of the cluster (default: 127.0.0.1:27017). Each may be left out.",
            valueName: "filter, address"))
    var rest: [String] = []

    @Option(
        help: ArgumentHelp("The order, such as '{\"weight\": -1}'.", valueName: "json"),
        transform: Document.init(argument:))
    var sort: Document?

    @Option(
        help: ArgumentHelp("The fields, such as '{\"kind\": 1, \"_id\": 0}'.", valueName: "json"),
        transform: Document.init(argument:))
    var projection: Document?

    @Option(help: ArgumentHelp("Pass over so many documents.", valueName: "count"))
    var skip: UInt32 = 0

    @Option(help: ArgumentHelp("At most so many documents; 0 for all.", valueName: "count"))
    var limit: UInt32?

    /// An address has no brace, so a filter with a mistake is still told from one.
    private var filterText: String? { rest.first.flatMap { $0.contains("{") ? $0 : nil } }

    var filter: Document { get throws { try filterText.map(Document.init(argument:)) ?? [:] } }

    var cluster: ClusterOption {
        get throws { try ClusterOption.parse(["--"] + rest.dropFirst(filterText == nil ? 0 : 1)) }
    }

    func validate() throws {
        _ = try filter
        guard rest.count <= (filterText == nil ? 1 : 2) else {
            throw ValidationError("after the collection come a filter and an address; put the filter in single quotes")
        }
    }

    var command: Document {
        get throws {
            var command: Document = ["find": Value(name.collection), "filter": .document(try filter)]
            if let sort { command.append("sort", .document(sort)) }
            if let projection { command.append("projection", .document(projection)) }
            if skip > 0 { command.append("skip", .int64(Int64(skip))) }
            if let limit, limit > 0 { command.append("limit", .int64(Int64(limit))) }
            return command
        }
    }
}

/// Which Extended JSON a command writes.
struct JSONOption: ParsableArguments {
    @Flag(help: "Write canonical extended JSON, which keeps the type of each number.")
    var canonical = false

    var format: ExtendedJSON.Format { canonical ? .canonical : .relaxed }
}
