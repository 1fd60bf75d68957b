import CairnBSON

/// Asks what a group knows about a collection.
package struct StatisticsBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package enum Subject: Sendable {
        /// Answered by a ``SizesReply``.
        case sizes
        /// Answered by an ``IndexUsesReply``.
        case indexUses
        /// Answered by a ``PlansReply``.
        case plans
        /// The same, after all plans were forgotten.
        case forgetPlans
    }

    package init(about subject: Subject, ofReplica: Bool = false) {
        var body: Document =
            switch subject {
            case .sizes: Document()
            case .indexUses: ["usage": true]
            case .plans: ["plans": "list"]
            case .forgetPlans: ["plans": "forget"]
            }
        if ofReplica { body.append("ofReplica", true) }
        document = body
    }

    package var subject: Subject {
        if document["usage"]?.isTruthy == true { return .indexUses }
        return document["plans"].map { $0 == "forget" ? .forgetPlans : .plans } ?? .sizes
    }

    /// Whether the replica that is asked answers for itself, leader or not.
    package var isOfReplica: Bool { document["ofReplica"] == true }
}

/// How much a group has of a collection. Sizes are bytes.
package struct SizesReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package typealias Index = (id: IndexID, name: String, isReady: Bool, entries: Int64, size: Int64)

    package init(count: Int64, size: Int64, storageSize: Int64, indexes: [Index]) {
        let entries = indexes.map { index -> Document in
            [
                "id": .int32(Int32(index.id.rawValue)), "name": .text(index.name), "ready": .bool(index.isReady),
                "entries": .int64(index.entries), "size": .int64(index.size),
            ]
        }
        document = [
            "count": .int64(count), "size": .int64(size), "avgObjSize": .int64(count == 0 ? 0 : size / count),
            "storageSize": .int64(storageSize), "totalIndexSize": .int64(indexes.reduce(0) { $0 + $1.size }),
            "indexes": Value(listing: entries),
        ]
    }

    package var count: Int64 { number("count") }
    /// Of the documents.
    package var size: Int64 { number("size") }
    /// Of the documents with their keys.
    package var storageSize: Int64 { number("storageSize") }

    package var indexSizes: [(name: String, size: Int64)] {
        documents("indexes").map { ($0["name"]?.stringValue ?? "?", $0["size"]?.int64Exactly ?? 0) }
    }
}

/// How often the queries of one replica went by each index.
package struct IndexUsesReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package typealias Use = (name: String, isReady: Bool, count: Int64, sinceMilliseconds: Int64)

    package init(uses: [Use]) {
        let entries = uses.map { use -> Document in
            [
                "name": .text(use.name), "ready": .bool(use.isReady), "ops": .int64(use.count),
                "since": .date(milliseconds: use.sinceMilliseconds),
            ]
        }
        document = ["indexes": Value(listing: entries)]
    }

    package var uses: [Use] {
        documents("indexes").compactMap { entry in
            guard let name = entry["name"]?.stringValue, case .date(let since)? = entry["since"] else { return nil }
            return (name, entry["ready"]?.asBool ?? true, entry["ops"]?.int64Exactly ?? 0, since)
        }
    }
}

/// The plans that one replica remembers, as documents of `$planCacheStats`.
package struct PlansReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(plans: [Document]) { document = ["plans": Value(listing: plans)] }

    package var plans: [Document] { documents("plans") }
}

/// What a group found when it compared a collection's indexes with its documents.
package struct ValidationReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    /// Entries that documents lack, and entries that belong to no document.
    package typealias Faults = (missing: Int64, extra: Int64)
    package typealias Index = (name: String, entries: Int64, missing: Int64, extra: Int64)

    /// - Parameter noted: the number of documents that the group keeps beside them; nil when it keeps none.
    package init(records: Int64, invalid: Int64, indexes: [Index], order: Faults?, noted: Int64?, isValid: Bool) {
        let entries = indexes.map { index -> Document in
            [
                "name": .text(index.name), "entries": .int64(index.entries), "missing": .int64(index.missing),
                "extra": .int64(index.extra),
            ]
        }
        var body: Document = [
            "nrecords": .int64(records), "invalid": .int64(invalid),
            "missing": .int64(indexes.reduce(0) { $0 + $1.missing }),
            "extra": .int64(indexes.reduce(0) { $0 + $1.extra }), "indexes": Value(listing: entries),
        ]
        if let order { body.append("order", ["missing": .int64(order.missing), "extra": .int64(order.extra)]) }
        if let noted { body.append("noted", .int64(noted)) }
        body.append("valid", .bool(isValid))
        document = body
    }

    package var records: Int64 { number("nrecords") }
    /// Documents that are not valid BSON.
    package var invalid: Int64 { number("invalid") }
    /// Of the order of a capped collection.
    package var order: Faults { Self.faults(in: document["order"]?.asDocument ?? Document()) }

    package var indexes: [Index] {
        documents("indexes").compactMap { entry in
            guard let name = entry["name"]?.stringValue else { return nil }
            let faults = Self.faults(in: entry)
            return (name, entry["entries"]?.int64Exactly ?? 0, faults.missing, faults.extra)
        }
    }

    private static func faults(in part: Document) -> Faults {
        (part["missing"]?.int64Exactly ?? 0, part["extra"]?.int64Exactly ?? 0)
    }
}

/// Asks whether a group's part of a collection agrees with its indexes, or only which documents share a value in one.
package struct ValidateBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(duplicatesIn index: IndexID) { document = ["duplicatesIn": .int32(Int32(index.rawValue))] }

    package var duplicatesIn: IndexID? { document["duplicatesIn"]?.intExactly.map { IndexID(UInt16(clamping: $0)) } }
}
