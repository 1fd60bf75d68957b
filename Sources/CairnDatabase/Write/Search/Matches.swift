import Algorithms
import CairnBSON
import CairnProtocol

/// The documents that a statement is about, or the next of them: the keys of their records, in order.
struct Matches: Sendable {
    /// Bytes of keys that are held at a time.
    static let bytesMax = 8 << 20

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
        return records[records.partitioningIndex { ByteOrder.compare($0, after[...]) > 0 }...]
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
