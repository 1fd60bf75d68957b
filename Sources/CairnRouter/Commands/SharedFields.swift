import CairnQuery

// Fields that several commands have.
extension DeclaredField {
    static let batchSize = DeclaredField("batchSize", .count(0 ... .max))
    static let cursor = DeclaredField("cursor", .record([batchSize]))
    static let images = DeclaredField(
        "changeStreamPreAndPostImages", .record([DeclaredField("enabled", .bool, isRequired: true)]))
    static let validation = [
        DeclaredField("validator", .object), DeclaredField("validationLevel", .word(["off", "strict", "moderate"])),
        DeclaredField("validationAction", .word(["error", "warn"])),
    ]

    private static let provenance = DeclaredField(
        "provenance",
        .word(["clientSupplied", "implicitDefault", "customDefault", "getLastErrorDefaults", "internalWriteDefault"]))
    package static let readConcern = Kind.record([
        DeclaredField("level", .word(["local", "majority", "linearizable", "available", "snapshot"])),
        DeclaredField("afterClusterTime", .timestamp), DeclaredField("atClusterTime", .timestamp), provenance,
    ])
    package static let writeConcern = Kind.record([
        DeclaredField("w"), DeclaredField("j", .flag), DeclaredField("wtimeout"), DeclaredField("fsync", .flag),
        DeclaredField("getLastError"), DeclaredField("wElectionId"), DeclaredField("wOpTime"), provenance,
    ])

    /// What every write takes. Drivers send them with each part of a bulk write, deletions too.
    static let ofWrites = [
        DeclaredField("stmtId", .number), DeclaredField("stmtIds", .array),
        DeclaredField("bypassDocumentValidation", .flag), DeclaredField("bypassEmptyTsReplacement", .bool),
    ]

    /// What any command may have beside its own fields. A field's `name` is what messages call it.
    package static let generic: [String: DeclaredField] = {
        let (session, api) = ("OperationSessionInfo", "APIParametersFromClient")
        let typed = [
            "$db": DeclaredField("OP_MSG.$db", .string), "$clusterTime": DeclaredField("$clusterTime", .object),
            "lsid": DeclaredField("\(session).lsid", .object),
            "txnNumber": DeclaredField("\(session).txnNumber", .number),
            "autocommit": DeclaredField("\(session).autocommit", .bool),
            "startTransaction": DeclaredField("\(session).startTransaction", .bool),
            "apiVersion": DeclaredField("\(api).apiVersion", .string),
            "apiStrict": DeclaredField("\(api).apiStrict", .bool),
            "apiDeprecationErrors": DeclaredField("\(api).apiDeprecationErrors", .bool),
            "readConcern": DeclaredField("readConcern", readConcern),
            "writeConcern": DeclaredField("writeConcern", writeConcern),
        ]
        let others = [
            "comment", "help", "maxTimeMS", "maxTimeMSOpOnly", "$readPreference",
            "$configTime", "$topologyTime", "$queryOptions", "$audit", "$client", "$configServerState",
            "$oplogQueryData", "$replData",
        ]
        return typed.merging(others.map { ($0, DeclaredField($0)) }) { typed, _ in typed }
    }()
}
