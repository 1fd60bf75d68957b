import CairnBSON
import CairnBase
import CairnProtocol
import CairnRouter

/// One object of the archive: every change after one version and up to another.
///
/// Spans may overlap, since two nodes can believe for a moment that they lead.
struct ArchiveSpan: Hashable, Sendable {
    enum Content: String {
        /// It only says that nothing has happened, and is deleted when a longer span says the same.
        case nothing
        case documents
        /// It has other events than those of documents too.
        case catalog
    }

    let lineage: Lineage
    let from: Version
    let to: Version
    let content: Content

    /// Names sort by lineages, and then by their ends.
    var name: String { "\(Self.prefix(lineage, endingAt: to))-\(Self.text(from))-\(content.rawValue)" }

    static func prefix(_ lineage: Lineage, endingAt version: Version?) -> String {
        "changes/\(lineage)-\(version.map(text) ?? "")"
    }

    private static func text(_ version: Version) -> String {
        let digits = String(version.rawValue, radix: 16)
        return String(repeating: "0", count: 16 - digits.count) + digits
    }
}

extension ArchiveSpan {
    init?(_ name: String) {
        let parts = name.trimmingPrefix("changes/").split(separator: "-")
        guard parts.count == 4, let lineage = Lineage(parts[0]), let to = UInt64(parts[1], radix: 16),
            let from = UInt64(parts[2], radix: 16), let content = Content(rawValue: String(parts[3]))
        else { return nil }
        self.init(lineage: lineage, from: Version(from), to: Version(to), content: content)
    }

    /// The spans of a lineage that end at or behind a version, by their ends.
    static func all(of lineage: Lineage, since version: Version, in repository: Repository) async throws -> [Self] {
        try await repository.store.list(prefix(lineage, endingAt: nil), after: prefix(lineage, endingAt: version))
            .compactMap(Self.init)
    }

    /// The spans that lead on from a version without a gap, each with the version behind which its changes are new.
    ///
    /// - Parameter spans: by their ends.
    static func chain(_ spans: [Self], after start: Version) -> [(span: Self, after: Version)] {
        var chain: [(span: Self, after: Version)] = []
        for span in spans {
            let reached = chain.last?.span.to ?? start
            if span.from <= reached, span.to > reached { chain.append((span, reached)) }
        }
        return chain
    }

    func events(in repository: Repository) async throws -> [ArchiveEvent] {
        guard content != .nothing else { return [] }
        return try await repository.require(name).map { document in
            guard let event = ArchiveEvent(document), event.version > from, event.version <= to else {
                throw DamagedObject(path: "\(repository)/\(name)", problem: "has a change that is not of its time")
            }
            return event
        }
    }
}

/// One change in the archive: `{at: version, …}` with the fields of its kind, and `of:` a `SessionMark`.
struct ArchiveEvent: Sendable {
    enum Change: Sendable {
        /// `in: UUID, insert: DOCUMENT, birth?: INT64`
        case insert(Document, Birth, in: Binary)
        /// `in: UUID, replace: DOCUMENT`
        case replace(Document, in: Binary)
        /// `in: UUID, update: ID, by: updateDescription`
        case update(Value, by: Document, in: Binary)
        /// `in: UUID, delete: ID`
        case delete(Value, in: Binary)
        /// `collection: DEFINITION, whole: BOOL`. Unless it is whole, its long options are as before.
        case collection(CollectionDefinition, isWhole: Bool)
        /// `dropped: ID`, by the collection's number.
        case dropped(Int64)
        /// `users: [{user} | {role}]`: all of them.
        case users(UserSet)
        /// `clock: DATE`: the time at which the version was reached, where that is earlier than the version says.
        case clock(milliseconds: Int64)
    }

    let version: Version
    let change: Change
    let session: SessionMark?

    init?(_ document: Document) {
        guard let version = document["at"]?.int64Exactly,
            let field = document.element(at: document.contains("in") ? 2 : 1)
        else { return nil }
        self.version = Version(bits: version)
        session = document["of"]?.asDocument.map(SessionMark.init)
        switch (field.name.string, field.value, document["in"]?.asBinary) {
        case ("insert", .document(let new), let uuid?):
            change = .insert(
                new, document["birth"]?.int64Exactly.map { Birth(UInt64(clamping: $0)) } ?? .unknown, in: uuid)
        case ("replace", .document(let new), let uuid?): change = .replace(new, in: uuid)
        case ("update", let id, let uuid?):
            guard let description = document["by"]?.asDocument else { return nil }
            change = .update(id, by: description, in: uuid)
        case ("delete", let id, let uuid?): change = .delete(id, in: uuid)
        case ("collection", .document(let body), nil):
            guard let definition = try? BSONDecoder().decode(CollectionDefinition.self, from: body) else { return nil }
            change = .collection(definition, isWhole: document["whole"]?.asBool == true)
        case ("dropped", .int64(let id), nil): change = .dropped(id)
        case ("users", .array(let listing), nil): change = .users(UserSet(listing: listing.compactMap(\.asDocument)))
        case ("clock", .date(let milliseconds), nil): change = .clock(milliseconds: milliseconds)
        default: return nil
        }
    }

    /// What is stored of a change of a running cluster.
    static func document(of change: ArchiveFeed.Change, at version: Version) -> Document {
        var event = DocumentBuilder()
        event.append("at", version.bits)
        switch change {
        case .document(let record):
            event.append("in", record.uuid ?? .null)
            if record.kind == .update, let description = record.description {
                event.append("update", record.id)
                event.append("by", description)
            } else if let new = record.after {
                event.append(record.kind == .insert ? "insert" : "replace", new)
            } else {
                event.append("delete", record.id)
            }
            if let birth = record.birth { event.append("birth", Int64(birth.rawValue)) }
            if let mark = record.sessionMark { event.append("of", mark.document) }
        case .collection(let definition, let isWhole):
            event.append("collection", definition)
            event.append("whole", isWhole)
        case .clock(let milliseconds): event.append("clock", .date(milliseconds: milliseconds))
        case .dropped(let id): event.append("dropped", Int64(id.rawValue))
        case .users(let listing): event.append("users", BSONArray(listing.map(Value.document)))
        }
        return event.finish()
    }
}
