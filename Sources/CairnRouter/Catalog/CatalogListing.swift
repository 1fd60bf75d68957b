import CairnBSON
import CairnBase
import CairnProtocol

/// Which entries of the catalog somebody wants, and how much of each.
struct CatalogSelection {
    /// Nil for all names, also the stand-ins of dropped collections.
    var database: String?
    var filter = Document()
    /// Whether what clients can make long is left out. Such a descriptor must not get to a group or into the map.
    var isOutline = true

    static func views(in database: String) -> Self {
        Self(database: database, filter: ["descriptor.options.viewOn": ["$exists": true]], isOutline: false)
    }

    /// Those in the middle of a change, or changed after that time in milliseconds since 1970.
    static func changed(since milliseconds: Int64) -> Self {
        Self(filter: [
            "$or": [
                ["state": ["$ne": .text(CatalogEntry.State.ready.rawValue)]],
                // One that is as it was made has no former descriptor that a group could go by.
                ["epoch": ["$gt": 1], "since": ["$gt": .date(milliseconds: milliseconds)]],
            ]
        ])
    }

    private static let entriesOfPage = 1_000
    private static let longParts: Document = [
        "descriptor.options.validator": 0, "descriptor.options.pipeline": 0, "descriptor.options.comment": 0,
        "descriptor.indexes.partialFilterExpression": 0, "restore": 0,
    ]

    /// Asks for the entries behind a name. The index on names has them in order, so a page costs what it passes.
    fileprivate func page(after last: Value?) -> FindBody {
        var names: Document = last.map { ["$gt": $0] } ?? ["$gte": .text(database.map { "\($0)." } ?? "")]
        // The slash comes right behind the dot.
        if let database { names.append("$lt", .text("\(database)/")) }
        var page = FindBody(
            filter: filter.appending("ns", .document(names)), projection: isOutline ? Self.longParts : nil,
            first: Self.entriesOfPage)
        page.sort = ["ns": 1]
        page.hint = "ns_1"
        return page
    }
}

extension CatalogStore {
    /// Entries in the order of their names, as they were at one moment unless reading outlasts the groups' history.
    ///
    /// - Parameter moment: the one version to read them at, or to fail.
    func entries(
        _ selection: CatalogSelection, at moment: Version? = nil, _ context: CommandContext
    ) async throws(QueryError) -> [CatalogEntry] {
        var entries: [CatalogEntry] = []
        var last: Value?
        var version = moment
        while true {
            // By name instead of by cursor, which would die with the leader.
            let reply: GroupReply
            do throws(QueryError) {
                let page = selection.page(after: last).document
                reply = try await ask(.find, CatalogCollections.collections, body: page, at: version, context)
            } catch  where error.code == .snapshotTooOld && version != nil && moment == nil {
                version = nil
                continue
            }
            guard let name = reply.documents.last?["ns"] else { return entries }
            (last, version) = (name, moment ?? CursorReply(reply.body).version)
            var sliceBegan = clock.nanoseconds
            for document in reply.documents {
                entries.append(try CatalogEntry(document))
                if entries.count & 31 == 0 { try await work.yield(since: &sliceBegan) }
            }
        }
    }
}
