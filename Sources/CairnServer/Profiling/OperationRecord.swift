import CairnBSON
import CairnRouter
import CairnSecurity
import CairnWire

/// An operation as `system.profile` and the log of slow operations show it, with MongoDB's names for its parts.
enum OperationRecord {
    /// Bytes of a command that are shown; of a longer one the beginning.
    static let commandBytesMax = 32 << 10
    /// Bytes of a command beyond which nobody is asked how its documents were found: to plan for so many arguments takes long.
    static let plannedBytesMax = 256 << 10

    /// - Parameter planSummary: how the documents were found, where that is known.
    static func make(
        _ request: ClientRequest, _ command: CommandSpecification, reply: Document, on connection: ClientConnection,
        milliseconds: Int64,
        endedAt: Int64, planSummary: String?
    ) -> Document {
        var record = DocumentBuilder()
        record.append("op", command.kind.rawValue)
        record.append("ns", request.recordedNamespace(command))
        record.append("command", shown(request, command))
        let cursor = reply["cursor"]?.asDocument
        if let id = cursor?["id"]?.int64Exactly, id != 0 { record.append("cursorid", id) }
        appendCounts(command, reply, cursor, to: &record)
        record.append("numYield", Int32(0))
        record.append("responseLength", Int32(clamping: reply.byteCount))
        record.append("protocol", "op_msg")
        record.append("millis", Value(milliseconds))
        if let planSummary { record.append("planSummary", planSummary) }
        if reply["ok"]?.isTruthy != true {
            record.append("ok", Int32(0))
            record.append("errMsg", reply["errmsg"] ?? .null)
            record.append("errName", reply["codeName"] ?? .null)
            record.append("errCode", reply["code"] ?? .null)
        }
        record.append("ts", .date(milliseconds: endedAt))
        record.append("client", String(connection.remote.prefix { $0 != ":" }))
        if let name = connection.applicationName { record.append("appName", name) }
        let user = connection.login.account?.name
        record.append("allUsers", (user.map { [$0] } ?? []).value(.user))
        record.append("user", user?.description ?? "")
        return record.finish()
    }

    /// The record with the shape of its command and none of the values. An error's message may quote one, so it goes.
    static func redacted(_ record: Document) -> Document {
        // A recorded command is short, and BSON bounds its depth.
        func masked(_ value: Value) -> Value {
            switch value {
            case .document(let fields): .document(Document(fields.map { ($0.name.string, masked($0.value)) }))
            case .array(let items): .array(BSONArray(items.map(masked)))
            default: "###"
            }
        }
        var record = record.removing("errMsg")
        if let command = record["command"] { record.set("command", masked(command)) }
        return record
    }

    private static func appendCounts(
        _ command: CommandSpecification, _ reply: Document, _ cursor: Document?, to record: inout DocumentBuilder
    ) {
        if let batch = (cursor?["firstBatch"] ?? cursor?["nextBatch"])?.asArray {
            record.append("nreturned", Int32(clamping: batch.reduce(0) { count, _ in count + 1 }))
        }
        guard let count = reply["n"] else { return }
        switch command.kind {
        case .insert: record.append("ninserted", count)
        case .remove: record.append("ndeleted", count)
        case .update:
            record.append("nMatched", count)
            record.append("nModified", reply["nModified"] ?? 0)
            if let upserted = reply["upserted"]?.asArray {
                record.append("nUpsert", Int32(clamping: upserted.reduce(0) { count, _ in count + 1 }))
            }
        default: break
        }
    }

    /// The command without what would fill a profile. A write of one statement is shown as that statement, as MongoDB does.
    private static func shown(_ request: ClientRequest, _ command: CommandSpecification) -> Document {
        var body = request.shownBody
        for sequence in request.sequences {
            let bytes = sequence.documents.reduce(0) { $0 + $1.byteCount }
            guard bytes + body.byteCount <= commandBytesMax else { continue }
            body.append(sequence.name, .array(BSONArray(sequence.documents.map { .document($0) })))
        }
        if command.kind == .update || command.kind == .remove, let field = command.statementsField,
            let statements = body[field]?.asArray, let only = statements[0]?.asDocument, statements[1] == nil
        {
            body = body["comment"].map { only.appending("comment", $0) } ?? only
        }
        guard body.byteCount > commandBytesMax else { return body }
        var shown: Document = ["$truncated": .string(BSONString(ExtendedJSON.beginning(of: body, bytesMax: 1_000)))]
        if let comment = body["comment"], comment.encodedBytes.count < 1_000 { shown.append("comment", comment) }
        return shown
    }
}

extension ClientRequest {
    /// `database.collection`, or `database.$cmd` for a command that is about no collection.
    func recordedNamespace(_ command: CommandSpecification) -> String {
        "\(database).\(command.collection(of: body) ?? "$cmd")"
    }
}

/// The short form in which logs and profiles say how documents were found: `COLLSCAN`, `IXSCAN { a: 1 }`.
enum PlanSummary {
    /// The accesses of an answer of `explain`, each once; nil when it has none.
    static func text(of explanation: Document) -> String? {
        var found: [String] = []
        collect(explanation, into: &found, depth: 0)
        return found.isEmpty ? nil : found.joined(separator: ", ")
    }

    /// Plans are as deep as their stages; what is deeper is not one of ours.
    private static let depthMax = 32

    private static func collect(_ document: Document, into found: inout [String], depth: Int) {
        guard depth < depthMax else { return }
        switch document["stage"]?.stringValue {
        case let stage? where ["COLLSCAN", "IDHACK", "EOF", "RECORD_STORE_COUNT"].contains(stage):
            add(stage, to: &found)
        case let stage? where stage.hasPrefix("EXPRESS_"):
            let scan = "EXPRESS_IXSCAN \(document["keyPattern"]?.stringValue ?? "")"
            add(stage == "EXPRESS_IXSCAN" ? scan : "\(scan),\(stage)", to: &found)
        case let stage? where ["IXSCAN", "COUNT_SCAN", "DISTINCT_SCAN"].contains(stage):
            let key = document["keyPattern"]?.asDocument ?? Document()
            let parts = key.map { element -> String in
                "\(element.name): \(element.value.stringValue.map { "\"\($0)\"" } ?? number(element.value))"
            }
            add("\(stage) { \(parts.joined(separator: ", ")) }", to: &found)
        default: break
        }
        for name in ["queryPlanner", "$cursor", "winningPlan", "inputStage"] {
            if let inner = document[name]?.asDocument { collect(inner, into: &found, depth: depth + 1) }
        }
        for name in ["inputStages", "shards", "stages"] {
            for case .document(let inner) in document[name]?.asArray ?? [] {
                collect(inner, into: &found, depth: depth + 1)
            }
        }
        // Those of a pipeline have their shards' names.
        for element in document["shards"]?.asDocument ?? Document() {
            if let inner = element.value.asDocument { collect(inner, into: &found, depth: depth + 1) }
        }
    }

    private static func number(_ value: Value) -> String { value.int64Exactly.map { "\($0)" } ?? "\(value)" }

    private static func add(_ text: String, to found: inout [String]) {
        if !found.contains(text) { found.append(text) }
    }
}
