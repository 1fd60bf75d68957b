import Algorithms
import CairnBSON
import CairnQuery

/// Which documents a statement about one of them may mean, as they were found in applied state where nobody waits.
///
/// - Invariant: a match that is not among them, and was not written after ``since``, sorts before none of them.
struct FoundRecords: Sendable {
    /// Records that matched, first those that the statement would take first.
    private(set) var records: [[UInt8]] = []
    /// One for each record, empty without a sort. Only a long search keeps them.
    private var sortKeys: [[UInt8]] = []
    /// Whether no others matched.
    var isComplete = true
    /// The record on which the filter failed before any had matched.
    var failure: (record: [UInt8], error: QueryError)?
    /// What was proposed after that may have changed it.
    private(set) var since: RecentRecords.Mark
    /// Whether the search looked at more than a loop may.
    private(set) var isLong = false

    /// Matches that are kept: should another client change the first, the next may serve.
    static let usualCount = 16
    /// The same once others have taken all of those.
    static let contestedCount = 256
    private static let longSortKeyBytes = 4 << 10

    init(since: RecentRecords.Mark) { self.since = since }

    /// Puts a match behind those that it does not sort before.
    ///
    /// - Returns: false when there was no room for the last of them.
    @discardableResult
    mutating func add(_ record: @autoclosure () -> [UInt8], sortKey: [UInt8] = [], countMax: Int = usualCount) -> Bool {
        let place = sortKeys.partitioningIndex { ByteOrder.compare(sortKey, $0[...]) < 0 }
        let countMax = sortKey.count > Self.longSortKeyBytes ? Self.usualCount : countMax
        if place < countMax {
            records.insert(record(), at: place)
            sortKeys.insert(sortKey, at: place)
            guard records.count > countMax else { return true }
        }
        records.removeSubrange(countMax...)
        sortKeys.removeSubrange(countMax...)
        isComplete = false
        return false
    }

    mutating func endSearch(isLong: Bool) {
        self.isLong = isLong
        if !isLong { sortKeys = [] }
    }

    /// Brings a long search up to `mark` by a look at the records that were written since. That is quicker than they
    /// were written, so each time fewer are left, until the loop can do the rest.
    ///
    /// - Returns: nil when it takes a new search.
    func renewed(
        to mark: RecentRecords.Mark, by recent: RecentRecords, _ filter: Filter, _ sort: SortSpecification?,
        in collection: CollectionState, _ view: ReadView
    ) throws -> FoundRecords? {
        guard isLong, recent.knowsAll(after: since) else { return nil }
        var (found, listed) = (self, Set(records))
        found.since = mark
        // Nothing is known of what sorts behind this.
        var horizon = isComplete ? nil : sortKeys.last
        try recent.forEach(in: KeySpace.prefix(collection.id, .records), after: since) { record in
            try view.limit?.count()
            if let failure {
                if failure.record == record { found.failure = nil }
                return true
            }
            if listed.remove(record) != nil, let place = found.records.firstIndex(of: record) {
                found.records.remove(at: place)
                found.sortKeys.remove(at: place)
            }
            guard let document = try view.get(record[...]).map({ Document(trusted: $0) }), try filter.matches(document)
            else { return true }
            let sortKey = try sort?.sortKey(of: document) ?? []
            if let horizon, ByteOrder.compare(horizon, sortKey[...]) < 0 { return true }
            if !found.add(record, sortKey: sortKey, countMax: Self.contestedCount) { horizon = found.sortKeys.last }
            listed.insert(record)
            if listed.count > 4 * Self.contestedCount { listed = Set(found.records) }
            return true
        }
        return found.isComplete || !found.records.isEmpty || found.failure != nil ? found : nil
    }
}
