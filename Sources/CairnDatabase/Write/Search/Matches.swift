import CairnBSON
import CairnQuery

/// A statement that is about all documents that match.
struct StatementAboutMany: Sendable {
    /// Its place in the request.
    let index: Int
    let filter: Filter
    let hint: Value?
    let collation: Collation?
    let collection: CollectionState

    init(_ index: Int, _ statement: UpdateStatement, in collection: CollectionState) {
        self.index = index
        self.collection = collection
        (filter, hint, collation) = (statement.filter, statement.find.hint, statement.collation)
    }

    init(_ index: Int, _ statement: DeleteStatement, in collection: CollectionState) {
        self.index = index
        self.collection = collection
        (filter, hint, collation) = (statement.filter, statement.find.hint, statement.collation)
    }
}

extension GroupRequest {
    /// Whether one of the request's statements is about all documents that match.
    package func isAboutMany(_ statement: Document) -> Bool {
        switch operation {
        case .update: statement["multi"]?.isTruthy ?? false
        case .delete: statement["limit"]?.int64Exactly != 1
        default: false
        }
    }
}

/// The documents that a statement is about, or the next of them: the keys of their records, in order.
struct Matches: Sendable {
    private var records: [[UInt8]] = []
    /// Whether no more lie behind the last.
    private(set) var isComplete = true

    /// Finds those that lie behind a record.
    ///
    /// An index is used while what it leads to fits into `bytesMax`. More is looked for in the order of the records themselves, where
    /// the search can go on behind the last one later.
    ///
    /// - Throws: as a read does that comes to the view's limit.
    init(of statement: StatementAboutMany, behind after: [UInt8]?, in view: ReadView, bytesMax: Int) throws {
        let plan = try Planner(collection: statement.collection, view: view, collation: statement.collation)
            .plan(statement.filter, sort: nil, hint: statement.hint)
        if case .collection = plan.access {
        } else if try take(plan.access, statement, view, bytesMax) {
            records.sort { ByteOrder.compare($0, $1[...]) < 0 }
            if let after { records.removeFirst(records.count - records(behind: after).count) }
            return
        }
        try search(statement, behind: after, view, bytesMax)
    }

    /// Those that lie behind a record; all for nil.
    func records(behind after: [UInt8]?) -> ArraySlice<[UInt8]> {
        guard let after else { return records[...] }
        var low = 0
        var high = records.count
        while low < high {
            let middle = (low + high) / 2
            if ByteOrder.compare(records[middle], after[...]) <= 0 { low = middle + 1 } else { high = middle }
        }
        return records[low...]
    }

    /// What a key takes besides its bytes.
    private static let bytesOfKey = 48

    /// - Returns: false when there are too many.
    private mutating func take(
        _ access: Access, _ statement: StatementAboutMany, _ view: ReadView, _ bytesMax: Int
    ) throws -> Bool {
        let source = RecordSource(view: view, collection: statement.collection, access: access)
        var bytes = 0
        while try source.next() {
            guard try statement.filter.isAlwaysTrue || statement.filter.matches(source.document) else { continue }
            let key = source.key
            bytes += key.count + Self.bytesOfKey
            if bytes > bytesMax {
                records = []
                return false
            }
            records.append(key)
        }
        return true
    }

    private mutating func search(
        _ statement: StatementAboutMany, behind after: [UInt8]?, _ view: ReadView, _ bytesMax: Int
    ) throws {
        let collection = statement.collection
        let lower = after.map { $0 + [0] } ?? KeySpace.prefix(collection.id, .records)
        let upper = KeySpace.prefix(collection.id, IndexID(1))
        let cursor = try view.range(lower: lower[...], upper: upper[...])
        var bytes = 0
        while try cursor.next() {
            try view.limit?.count()
            guard collection.owns(cursor.key),
                try statement.filter.isAlwaysTrue || statement.filter.matches(Document(trusted: cursor.value))
            else { continue }
            if bytes > bytesMax {
                isComplete = false
                return
            }
            let key = Array(cursor.key)
            bytes += key.count + Self.bytesOfKey
            records.append(key)
        }
    }
}
