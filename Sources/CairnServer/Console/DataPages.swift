import CairnBSON
import CairnRouter

/// The console's pages of databases, collections and documents. All that they show comes from the viewer's commands.
struct DataPages {
    private static let collectionsOfPage = 50
    private static let documentsOfPage = 20
    /// Of a document in a list, and of one that can be edited.
    private static let (shownBytesMax, editedBytesMax) = (16 << 10, 256 << 10)

    private let viewer: Viewer
    private let form: [String: String]
    private let database: String
    private let collection: String
    private let skip: Int

    init(_ viewer: Viewer, _ form: [String: String]) {
        (self.viewer, self.form) = (viewer, form)
        (database, collection) = (form["db"] ?? "", form["collection"] ?? "")
        skip = min(max(0, form["skip"].flatMap { Int($0) } ?? 0), 1 << 40)
    }

    private var place: [String: String] { ["db": database, "collection": collection] }

    private var trail: [String: Any] {
        [
            "db": database, "collection": collection, "databaseLink": ConsolePage.link("/database", ["db": database]),
            "collectionLink": ConsolePage.link("/collection", place),
        ]
    }

    /// The links to the pages before and behind one that shows `count` things.
    private func pager(_ path: String, count: Int, of length: Int, hasMore: Bool) -> [String: Any] {
        func link(_ skip: Int) -> String { ConsolePage.link(path, form.merging(["skip": "\(skip)"]) { $1 }) }
        var pager: [String: Any] = ["from": ConsolePage.number(skip + 1), "to": ConsolePage.number(skip + count)]
        if skip > 0 { pager["previous"] = link(max(0, skip - length)) }
        if hasMore { pager["next"] = link(skip + count) }
        return pager
    }

    // MARK: - A database

    func collections() async -> ConsolePage {
        var context = trail
        do throws(QueryError) {
            let listing: Document = ["listCollections": 1, "nameOnly": true, "authorizedCollections": true]
            let all = try await viewer.documents(of: listing, in: database).batch
            var rows: [[String: Any]] = []
            for listed in all.dropFirst(skip).prefix(Self.collectionsOfPage) { rows.append(await row(of: listed)) }
            context["collections"] = rows
            if !rows.isEmpty {
                context["pager"] = pager(
                    "/database", count: rows.count, of: Self.collectionsOfPage, hasMore: skip + rows.count < all.count)
            }
        } catch { context["failure"] = error.message }
        return ConsolePage(.database, title: database, context)
    }

    private func row(of listed: Document) async -> [String: Any] {
        let (name, isView) = (listed["name"]?.stringValue ?? "", listed["type"] == "view")
        // A user may find documents without the right to measure them.
        let sizes = isView ? nil : try? await viewer.run(["collStats": .text(name)], in: database, milliseconds: 2_000)
        let groups = (sizes?["shards"]?.asDocument?.names ?? []).map { $0.string.filter(\.isNumber) }
        let placement =
            isView
            ? "view"
            : groups.count > 1 ? "sharded over \(groups.count) groups" : groups.first.map { "group \($0)" } ?? "–"
        return [
            "name": name, "link": ConsolePage.link("/collection", ["db": database, "collection": name]),
            "documents": sizes?["count"]?.intExactly.map(ConsolePage.number) ?? "–",
            "size": ConsolePage.size(sizes?["size"]),
            "placement": placement + (sizes?["capped"]?.isTruthy == true ? ", capped" : ""),
            "indexes": (sizes?["indexSizes"]?.asDocument ?? Document()).map {
                ["index": $0.name.string, "bytes": $0.value.isTruthy ? ConsolePage.size($0.value) : ""]
            },
        ]
    }

    // MARK: - A collection

    func documents() async -> ConsolePage {
        var context = trail
        for field in ["filter", "sort", "pipeline"] { context[field] = form[field] ?? "" }
        let isPipeline = form["pipeline"]?.contains { !$0.isWhitespace } == true
        context["isPipeline"] = isPipeline
        do throws(QueryError) {
            let command = try query()
            if form["plan"] != nil {
                context["plan"] = try await plan(of: command)
            } else {
                let (found, isCut) = try await viewer.documents(of: command, in: database)
                let shown = found.prefix(Self.documentsOfPage)
                context["documents"] = shown.map { entry(of: $0, isEditable: !isPipeline) }
                context["isEmpty"] = shown.isEmpty
                if !shown.isEmpty {
                    context["pager"] = pager(
                        "/collection", count: shown.count, of: Self.documentsOfPage,
                        hasMore: isCut || found.count > shown.count)
                }
            }
        } catch { context["failure"] = error.message }
        return ConsolePage(.collection, title: "\(database).\(collection)", context)
    }

    /// - Returns: nil where the field is empty.
    private func json(_ field: String, such example: String) throws(QueryError) -> Value? {
        guard let text = form[field], text.contains(where: { !$0.isWhitespace }) else { return nil }
        do { return try ExtendedJSON.value(from: text) } catch {
            throw QueryError(
                .failedToParse, "The \(field) is no JSON: \(error). Names need quotes too, as in \(example)")
        }
    }

    /// It asks for one document more than a page has.
    private func query() throws(QueryError) -> Document {
        let filter = try json("filter", such: #"{"weight": {"$gt": 10}}"#)
        let sort = try json("sort", such: #"{"weight": -1}"#)
        let count = Value(Self.documentsOfPage + 1)
        guard let pipeline = try json("pipeline", such: #"[{"$sortByCount": "$kind"}]"#) else {
            return [
                "find": .text(collection), "filter": filter ?? [:], "sort": sort ?? [:], "skip": Value(skip),
                "limit": count,
            ]
        }
        let stages = pipeline.asArray.map(Array.init) ?? [pipeline]
        // A link must not be able to change anything, nor to wait for ever.
        if let name = ["$out", "$merge", "$changeStream"].first(where: { name in
            stages.contains { $0.asDocument?.contains(name) == true }
        }) {
            throw QueryError(.illegalOperation, "The console does not run \(name); use cairn run, or a driver.")
        }
        var all: [Value] = []
        if let filter { all.append(["$match": filter]) }
        if let sort { all.append(["$sort": sort]) }
        all += stages + [["$skip": Value(skip)], ["$limit": count]]
        return ["aggregate": .text(collection), "pipeline": .array(BSONArray(all)), "cursor": [:]]
    }

    private func plan(of command: Document) async throws(QueryError) -> [String: Any] {
        let reply = try await viewer.run(["explain": .document(command), "verbosity": "executionStats"], in: database)
        let facts = [
            ("executionTimeMillis", "ms"), ("totalKeysExamined", "index entries read"),
            ("totalDocsExamined", "documents read"), ("nReturned", "returned"),
        ]
        .compactMap { field, label in
            reply["executionStats"]?.asDocument?[field]?.intExactly.map { "\(ConsolePage.number($0)) \(label)" }
        }
        let shown = ["ok", "$clusterTime", "operationTime", "serverInfo", "serverParameters", "command"].reduce(reply) {
            $0.removing($1)
        }
        return [
            "summary": PlanSummary.text(of: reply) ?? "No scan of this collection",
            "facts": facts.joined(separator: " · "),
            "text": Self.text(of: shown, bytesMax: Self.editedBytesMax),
        ]
    }

    private func entry(of document: Document, isEditable: Bool) -> [String: Any] {
        var entry: [String: Any] = ["text": Self.text(of: document, bytesMax: Self.shownBytesMax)]
        if isEditable, let id = document["_id"], document.byteCount <= Self.editedBytesMax {
            let key = ExtendedJSON.string(from: id, format: .canonical)
            entry["editLink"] = ConsolePage.link("/document", place.merging(["id": key]) { $1 })
        }
        return entry
    }

    private static func text(of document: Document, bytesMax: Int) -> String {
        guard document.byteCount > bytesMax else { return DocumentText.text(of: .document(document)) }
        let size = ConsolePage.size(Value(document.byteCount))
        return ExtendedJSON.beginning(of: document, bytesMax: 2_000) + "\n(the beginning of \(size))"
    }

    // MARK: - A document

    /// - Parameter saves: whether the form has an edit of it, which is stored unless another has changed it meanwhile.
    func editor(saves: Bool) async -> ConsolePage {
        var context = trail.merging(["id": form["id"] ?? ""]) { $1 }
        // What the person has typed stays, whatever becomes of it.
        if saves { context["editor"] = ["text": form["document"] ?? "", "digest": form["digest"] ?? ""] }
        do throws(QueryError) {
            var document = try await stored()
            if saves {
                try await save(over: document)
                (document, context["isSaved"]) = (try await stored(), true)
            }
            let text = DocumentText.text(of: .document(document))
            guard (try? ExtendedJSON.document(from: text))?.bytes == document.bytes else {
                throw QueryError(
                    .badValue, "This document cannot be written as JSON without a change, so it cannot be edited here.")
            }
            context["editor"] = ["text": text, "digest": Self.digest(of: document)]
        } catch { context["failure"] = error.message }
        return ConsolePage(.document, title: "\(database).\(collection)", context)
    }

    private func stored() async throws(QueryError) -> Document {
        let id = try json("id", such: "1") ?? .null
        let find: Document = ["find": .text(collection), "filter": ["_id": ["$eq": id]], "limit": 1]
        guard let document = try await viewer.documents(of: find, in: database).batch.first else {
            throw QueryError(.noMatchingDocument, "There is no such document, or not any more.")
        }
        guard document.byteCount <= Self.editedBytesMax else {
            throw QueryError(.badValue, "Documents above 256 KiB cannot be edited here.")
        }
        return document
    }

    private static func digest(of document: Document) -> String { String(XXH64.hash(document.bytes), radix: 16) }

    private func save(over old: Document) async throws(QueryError) {
        guard let new = try json("document", such: #"{"_id": 1, "weight": 12}"#)?.asDocument else {
            throw QueryError(.failedToParse, "A document stands between { and }.")
        }
        let conflict = QueryError(
            .writeConflict, "Another has changed this document meanwhile. Copy your text, and open it again.")
        guard form["digest"] == Self.digest(of: old) else { throw conflict }
        let unchanged: Value = [
            "_id": ["$eq": old["_id"] ?? .null], "$expr": ["$eq": ["$$ROOT", ["$literal": .document(old)]]],
        ]
        let change: Value = [["$replaceWith": ["$literal": .document(new)]]]
        let update: Document = ["update": .text(collection), "updates": [["q": unchanged, "u": change]]]
        guard try await viewer.run(update, in: database)["n"]?.intExactly == 1 else { throw conflict }
    }
}
