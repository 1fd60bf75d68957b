import CairnBSON
import CairnProtocol
import CairnQuery

/// What a client asks of a change stream: the stage `$changeStream`, and those behind it.
struct StreamOptions: Sendable {
    enum Image: String, Sendable {
        case none, updateLookup, whenAvailable, required
    }

    /// Streams with the same share their events.
    struct Shape: Equatable, Sendable {
        var after = Image.none
        var before = Image.none
        var isExpanded = false
    }

    let scope: WatchScope
    /// What its cursor is known by.
    let namespace: String
    private(set) var shape = Shape()
    /// Nil when it begins at the present.
    private(set) var start: ResumeToken?
    /// Whether the client's token begins with a time, so that the cluster is known to read such tokens.
    private(set) var startHasTime = false
    private(set) var stages: [Document]
    private(set) var splitsLargeEvents = false

    /// Each looks at one event alone, so a stream can go on from any.
    private static let allowedStages: Set<String> = [
        "$match", "$project", "$addFields", "$set", "$unset", "$replaceRoot", "$replaceWith", "$redact",
    ]
    static let internalDatabases: Set<String> = ["admin", "config", "local"]

    static func isStream(_ stages: [Document]) -> Bool { stages.first?.first?.isNamed("$changeStream") == true }

    init(_ command: ClientCommand, stages all: [Document]) throws(QueryError) {
        guard all[0].count == 1 else {
            throw QueryError(ErrorCode(40323), "A pipeline stage specification object must contain exactly one field.")
        }
        guard let given = all[0].first?.value.asDocument else {
            throw QueryError(ErrorCode(6_188_500), "$changeStream must take a nested object")
        }
        (scope, namespace) = try Self.scope(of: command, isCluster: given.flag("allChangesForCluster") ?? false)
        stages = Array(all.dropFirst())
        for option in given { try take(option.name.string, option.value) }
        if given["resumeAfter"] != nil, given["startAfter"] != nil {
            throw QueryError(ErrorCode(50865), "Do not specify both 'resumeAfter' and 'startAfter'")
        }
        if given["startAtOperationTime"] != nil, given["resumeAfter"] ?? given["startAfter"] != nil {
            throw QueryError(ErrorCode(40674), "Only one type of resume option is allowed, but multiple were found")
        }
        try checkStages()
    }

    private static func scope(of command: ClientCommand, isCluster: Bool) throws(QueryError) -> (WatchScope, String) {
        let (database, collection) = (command.database, command.body[command.name]?.stringValue)
        let whole = "\(database).$cmd.aggregate"
        if isCluster {
            guard database == "admin", collection == nil else {
                throw QueryError(
                    .invalidOptions, "'allChangesForCluster' is for the database 'admin', without a collection")
            }
            return (.cluster, whole)
        }
        try Namespace.check(database: database)
        guard !internalDatabases.contains(database), collection?.isBelow("system") != true else {
            throw QueryError(.invalidNamespace, "$changeStream may not be opened on an internal database or collection")
        }
        guard let collection else { return (WatchScope(database), whole) }
        let name = try Namespace(database: database, collection: collection).description
        return (WatchScope(name), name)
    }

    private mutating func take(_ name: String, _ value: Value) throws(QueryError) {
        func wrong(_ type: String) -> QueryError { .wrongType("$changeStream.\(name)", value, type) }
        func image(none: String, of allowed: [Image]) throws(QueryError) -> Image {
            guard let text = value.stringValue else { throw wrong("string") }
            if text == none { return .none }
            guard let image = Image(rawValue: text), allowed.contains(image) else {
                throw QueryError(
                    .badValue, "Enumeration value '\(text)' for field '$changeStream.\(name)' is not a valid value.")
            }
            return image
        }
        if value == .null { return }
        switch name {
        case "fullDocument": shape.after = try image(none: "default", of: [.updateLookup, .whenAvailable, .required])
        case "fullDocumentBeforeChange": shape.before = try image(none: "off", of: [.whenAvailable, .required])
        case "showExpandedEvents", "allChangesForCluster":
            guard let isSet = value.asBool else { throw wrong("bool") }
            if name == "showExpandedEvents" { shape.isExpanded = isSet }
        case "resumeAfter", "startAfter":
            guard let token = value.asDocument else { throw wrong("object") }
            start = try ResumeToken(parsing: token)
            startHasTime = token["_data"]?.stringValue?.hasPrefix("82") == true
            guard name == "startAfter" || start?.part != ResumeToken.invalidate else {
                throw QueryError(.invalidResumeToken, "'resumeAfter' cannot go on from an invalidate: use 'startAfter'")
            }
        case "startAtOperationTime":
            guard case .timestamp(let time) = value else { throw wrong("timestamp") }
            start = ResumeToken(before: time)
        default: throw QueryError(.unknownField, "BSON field '$changeStream.\(name)' is an unknown field.")
        }
    }

    private mutating func checkStages() throws(QueryError) {
        let split = "$changeStreamSplitLargeEvent"
        if let last = stages.last, last.count == 1, let value = last[split] {
            guard value.asDocument?.isEmpty == true else {
                throw QueryError(ErrorCode(7_182_800), "\(split) spec should be an empty object")
            }
            splitsLargeEvents = true
            stages.removeLast()
        }
        // What is no stage at all is for the parser to name.
        for name in stages.compactMap({ $0.first?.name.string }) where Pipeline.builtStages.contains(name) {
            if name == split { throw QueryError(ErrorCode(7_182_802), "\(split) must be the last stage") }
            guard Self.allowedStages.contains(name) else {
                throw QueryError(.illegalOperation, "\(name) is not permitted in a $changeStream pipeline")
            }
        }
    }
}
