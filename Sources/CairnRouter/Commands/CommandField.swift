/// One field that a command takes: its name, the types that its value may have, and whether the Stable API has it.
package struct CommandField: Sendable {
    /// What a value has to be. MongoDB passes over null, whatever it expects.
    package enum Kind: Sendable {
        /// Whatever the command itself makes of it.
        case any
        /// The name of a collection, in the command's own field.
        case collection
        case string, object, array, bool, long
        /// A truth value, for which numbers stand in.
        case flag
        case number
        /// An array of documents with fields of their own: the statements of a write.
        case statements([CommandField])
    }

    package let name: String
    package let kind: Kind
    /// Whether `apiStrict` lets it pass.
    package let isStable: Bool

    package init(_ name: String, _ kind: Kind = .any, isStable: Bool = true) {
        self.name = name
        self.kind = kind
        self.isStable = isStable
    }

    /// What every write takes. Drivers send them with each part of a bulk write, deletions too.
    static let ofWrites = [
        CommandField("stmtId", .number), CommandField("stmtIds", .array),
        CommandField("bypassDocumentValidation", .flag), CommandField("bypassEmptyTsReplacement", .flag),
    ]

    /// What any command may have beside its own fields. A field's `name` is what messages call it.
    package static let generic: [String: CommandField] = {
        let (session, api) = ("OperationSessionInfo", "APIParametersFromClient")
        let typed = [
            "$db": CommandField("OP_MSG.$db", .string), "$clusterTime": CommandField("$clusterTime", .object),
            "lsid": CommandField("\(session).lsid", .object),
            "txnNumber": CommandField("\(session).txnNumber", .number),
            "autocommit": CommandField("\(session).autocommit", .bool),
            "startTransaction": CommandField("\(session).startTransaction", .bool),
            "apiVersion": CommandField("\(api).apiVersion", .string),
            "apiStrict": CommandField("\(api).apiStrict", .bool),
            "apiDeprecationErrors": CommandField("\(api).apiDeprecationErrors", .bool),
        ]
        let others = [
            "readConcern", "writeConcern", "comment", "help", "maxTimeMS", "maxTimeMSOpOnly", "$readPreference",
            "$configTime", "$topologyTime", "$queryOptions", "$audit", "$client", "$configServerState",
            "$oplogQueryData", "$replData",
        ]
        return typed.merging(others.map { ($0, CommandField($0)) }) { typed, _ in typed }
    }()
}
