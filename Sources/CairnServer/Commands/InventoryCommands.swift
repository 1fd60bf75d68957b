import CairnBSON
import CairnQuery
import CairnSharding

/// What monitors and shells ask about users, logs and the use of collections.
enum InventoryCommands {
    static var all: [Command] {
        [
            .local(
                CommandSpecification(
                    [
                        CommandField("usersInfo"), CommandField("showCredentials", .flag),
                        CommandField("showPrivileges", .flag), CommandField("showAuthenticationRestrictions", .flag),
                        CommandField("showCustomData", .flag), CommandField("filter", .object),
                    ],
                    help: "lists users, of which there are none", effect: .reads, access: .database([.viewUser])),
                usersInfo),
            .local(
                CommandSpecification(
                    [CommandField("getLog", .string)],
                    help: "the last lines of the node's log", effect: .reads, access: .cluster([.getLog]),
                    traits: [.adminOnly]), getLog),
            .local(
                CommandSpecification(
                    [CommandField("logRotate")],
                    help: "begins a new log file, where the node writes one", effect: .administers,
                    access: .cluster([.logRotate]))
            ) { _, _ in
                // The node writes to standard error, and whoever collects that decides about files.
                ["ok": .double(1)]
            },
            .local(
                CommandSpecification(
                    [CommandField("top")],
                    help: "how often, and for how long, collections were used over this node", effect: .reads,
                    access: .cluster([.top]), traits: [.adminOnly]), top),
        ]
    }

    private static func usersInfo(_ invocation: Invocation, _ node: isolated NodeLoop) throws -> Document {
        func isName(_ value: Value) -> Bool {
            switch value {
            case .string: true
            case .document(let name):
                name["forAllDBs"] != nil || (name["user"]?.stringValue != nil && name["db"]?.stringValue != nil)
            default: false
            }
        }
        let isKnown =
            switch invocation.argument {
            case .array(let names)?: names.allSatisfy(isName)
            case let value?: value.isNumber || isName(value)
            case nil: false
            }
        guard isKnown else { throw QueryError(.badValue, "UserName must be either a string or an object") }
        return ["users": [], "ok": .double(1)]
    }

    private static func getLog(_ invocation: Invocation, _ node: isolated NodeLoop) throws -> Document {
        let log = NodeLog.current.lines
        switch invocation.argument?.stringValue {
        case "*"?: return ["names": ["global", "startupWarnings"], "ok": .double(1)]
        case "global"?:
            return [
                "totalLinesWritten": .int32(Int32(clamping: log.written)),
                "log": .array(BSONArray(log.last.map { .string(BSONString($0)) })), "ok": .double(1),
            ]
        case "startupWarnings"?: return ["totalLinesWritten": .int32(0), "log": [], "ok": .double(1)]
        case let name: throw QueryError(.operationFailed, "No log named '\(name ?? "")'")
        }
    }

    private static func top(_ invocation: Invocation, _ node: isolated NodeLoop) async throws -> Document {
        var uses = CollectionUses()
        for loop in node.siblings { uses.add(await loop.collectionUses) }
        var totals: Document = ["note": "all times in microseconds"]
        for (namespace, use) in uses.sorted { totals.append(namespace, .document(use.document)) }
        return ["totals": .document(totals), "ok": .double(1)]
    }

}
