import CairnBSON
import CairnQuery
import CairnStorage

/// Which documents a statement about one of them may mean, as they were found in applied state where nobody waits.
struct FoundRecords: Sendable {
    /// Records that matched, first those that the statement would take first.
    var records: [[UInt8]] = []
    /// Whether no others matched.
    var isComplete = true
    /// The record on which the filter failed before any had matched.
    var failure: (record: [UInt8], error: QueryError)?
    /// What was proposed after that may have changed it; see ``RecentRecords``.
    let since: TipPosition
}

/// Looks for the documents that statements about one document each are about, for many statements at a time.
///
/// Clients send hundreds of updates that differ in one value, on a field that no index knows. One walk over the
/// collection serves all of them: what a document has in that field says which of them it can belong to.
struct StatementSearch {
    private struct Wanted {
        let index: Int
        let filter: Filter
    }

    let view: ReadView
    let collection: CollectionState
    let since: TipPosition
    private(set) var found: [Int: FoundRecords] = [:]
    /// Statements that need the whole collection, by the field that they want a value in, and by the value's encoding.
    private var byValue: [String: [[UInt8]: [Wanted]]] = [:]

    /// Matches of one statement that are kept: should another client change the first, the next may serve.
    private static let recordsMax = 16

    init(view: ReadView, collection: CollectionState, since: TipPosition) {
        self.view = view
        self.collection = collection
        self.since = since
    }

    /// Finds what a statement is about, or leaves that to ``searchTogether()``.
    mutating func add(
        _ index: Int, _ filter: Filter, sort: SortSpecification?, hint: Value?, collation: Collation?
    ) throws {
        let plan = try Planner(collection: collection, view: view, collation: collation)
            .plan(filter, sort: sort, limit: 1, hint: hint)
        let sort = plan.providesSort ? nil : sort.flatMap { $0.isEmpty ? nil : $0 }
        if case .collection(descending: false) = plan.access, sort == nil, collation == nil,
            let (path, value) = Self.distinguishing(filter)
        {
            byValue[path, default: [:]][KeyEncoding.encode(value), default: []].append(
                Wanted(index: index, filter: filter))
            return
        }
        let source = RecordSource(view: view, collection: collection, access: plan.access)
        var matches = FoundRecords(since: since)
        var keys: [[UInt8]] = []
        while try source.next() {
            do {
                guard try filter.isAlwaysTrue || filter.matches(source.document) else { continue }
            } catch let error as QueryError where WorkMeter.current?.isSpent != true {
                // A sort has to see all of them, so its matches so far count for nothing.
                if sort != nil { matches.records = [] }
                if matches.records.isEmpty { matches.failure = (source.key, error) }
                matches.isComplete = false
                break
            }
            guard let sort else {
                if matches.records.count == Self.recordsMax {
                    matches.isComplete = false
                    break
                }
                matches.records.append(source.key)
                continue
            }
            let key = try sort.sortKey(of: source.document)
            let place = keys.firstIndex { ByteOrder.compare(key, $0[...]) < 0 } ?? keys.count
            if keys.count == Self.recordsMax {
                matches.isComplete = false
                if place == keys.count { continue }
                keys.removeLast()
                matches.records.removeLast()
            }
            keys.insert(key, at: place)
            matches.records.insert(source.key, at: place)
        }
        found[index] = matches
    }

    /// A field of the document itself that has to have one value, which says much about whether a document matches.
    private static func distinguishing(_ filter: Filter) -> (path: String, value: Value)? {
        for path in filter.constrainedPaths where !path.contains(".") {
            switch filter.equality(on: path) {
            case nil, .null, .undefined, .array, .regex, .document: continue
            case let value?: return (path, value)
            }
        }
        return nil
    }

    /// Walks over the collection once for each field that the remaining statements want a value in.
    mutating func searchTogether() throws {
        for (path, wanted) in byValue.sorted(by: { $0.key < $1.key }) { try search(path, wanted) }
        byValue = [:]
    }

    private mutating func search(_ path: String, _ statements: [[UInt8]: [Wanted]]) throws {
        var left = statements
        let source = RecordSource(view: view, collection: collection, access: .collection(descending: false))
        var key: [UInt8] = []
        while !left.isEmpty, try source.next() {
            let document = source.document
            guard let value = document[path] else { continue }
            for value in [value] + (value.asArray.map(Array.init) ?? []) {
                key.removeAll(keepingCapacity: true)
                KeyEncoding.append(value, to: &key)
                guard var candidates = left[key] else { continue }
                for (place, wanted) in zip(candidates.indices, candidates).reversed()
                where try wanted.filter.matches(document) {
                    found[wanted.index] = FoundRecords(records: [source.key], isComplete: false, since: since)
                    candidates.remove(at: place)
                }
                left[key] = candidates.isEmpty ? nil : candidates
            }
        }
        for wanted in left.values.joined() { found[wanted.index] = FoundRecords(since: since) }
    }
}

/// The records that were written last, so that a search in applied state can be brought up to date.
struct RecentRecords {
    /// Keys in one piece of memory: thousands of small ones that live for seconds would keep what lies between them in
    /// the heap from being used again.
    private struct Keys {
        var entries: [(position: TipPosition, end: Int)] = []
        var bytes: [UInt8] = []

        var isFull: Bool { entries.count >= RecentRecords.countMax || bytes.count >= RecentRecords.bytesMax }

        mutating func append(_ key: [UInt8], at position: TipPosition) {
            bytes.append(contentsOf: key)
            entries.append((position, bytes.count))
        }

        mutating func removeAll() {
            entries.removeAll(keepingCapacity: true)
            bytes.removeAll(keepingCapacity: true)
        }

        func key(at index: Int) -> ArraySlice<UInt8> {
            bytes[(index == 0 ? 0 : entries[index - 1].end)..<entries[index].end]
        }
    }

    private var younger = Keys()
    private var older = Keys()
    /// What was written up to this position may not be here any more.
    private var forgotten: TipPosition = 0
    /// Counts the keys that it was told of.
    private(set) var notedCount = 0

    private static let countMax = 8_192
    private static let bytesMax = 1 << 20
    /// More than that is not worth looking at again.
    static let changedMax = 2_048

    mutating func note(_ key: [UInt8], at position: TipPosition) {
        if younger.isFull {
            forget(through: older.entries.last?.position ?? 0)
            swap(&older, &younger)
            younger.removeAll()
        }
        younger.append(key, at: position)
        notedCount += 1
    }

    /// The last keys that it was told of; nil when they are not at hand.
    func last(_ count: Int) -> [[UInt8]]? {
        guard count <= younger.entries.count else { return nil }
        return younger.entries.indices.suffix(count).map { Array(younger.key(at: $0)) }
    }

    func knowsAll(after position: TipPosition) -> Bool { position >= forgotten }

    /// Takes in that records were written at `position` which it is not told of.
    mutating func forget(through position: TipPosition) { forgotten = max(forgotten, position) }

    /// The records of a collection that were written after `position`; nil when that is not known, or when there are
    /// many.
    func changed(in prefix: [UInt8], after position: TipPosition) -> Set<[UInt8]>? {
        guard knowsAll(after: position) else { return nil }
        var changed: Set<[UInt8]> = []
        for keys in [younger, older] {
            for index in keys.entries.indices.reversed() {
                if keys.entries[index].position <= position { return changed }
                let key = keys.key(at: index)
                guard key.starts(with: prefix) else { continue }
                changed.insert(Array(key))
                if changed.count > Self.changedMax { return nil }
            }
        }
        return changed
    }
}

extension Evaluator {
    /// What a search found for a statement, as it is now.
    enum Confirmation {
        case match(key: [UInt8], document: Document)
        case nothing
        /// Too much has changed since: it has to be looked for again.
        case unknown
    }

    /// Brings what was found in applied state up to date with all that was written since. Where that takes long and
    /// there is another round, it is looked for again instead.
    func confirm(
        _ found: FoundRecords, _ filter: Filter, _ sort: SortSpecification?, in collection: CollectionState
    ) throws -> Confirmation {
        guard let rounds = prepared?.rounds, rounds < WritePreparation.roundsMax else {
            return try catchUp(found, filter, sort, in: collection)
        }
        let meter = WorkMeter(steps: options.stepsOfDocumentAtOnce)
        let result = meter.run { Result { try catchUp(found, filter, sort, in: collection) } }
        return meter.isSpent ? .unknown : try result.get()
    }

    private func changedRecords(of collection: CollectionState, after since: TipPosition) -> ChangedRecords? {
        let prefix = KeySpace.prefix(collection.id, .records)
        if let transaction { return ChangedRecords(in: prefix, after: since, of: transaction.recent) }
        if changedSinceSearch?.renew(in: prefix, after: since, of: recent) != true {
            changedSinceSearch = ChangedRecords(in: prefix, after: since, of: recent)
        }
        return changedSinceSearch
    }

    private func catchUp(
        _ found: FoundRecords, _ filter: Filter, _ sort: SortSpecification?, in collection: CollectionState
    ) throws -> Confirmation {
        guard let changed = changedRecords(of: collection, after: found.since) else { return .unknown }
        let view = view
        var best: (sortKey: [UInt8], key: [UInt8], document: Document)?
        func consider(_ key: [UInt8], _ document: Document) throws {
            guard let sort, !sort.isEmpty else {
                best = best ?? ([], key, document)
                return
            }
            let sortKey = try sort.sortKey(of: document)
            if let best, ByteOrder.compare(best.sortKey, sortKey[...]) <= 0 { return }
            best = (sortKey, key, document)
        }
        // One that nobody has written since matches as it did.
        if let key = found.records.first(where: { !changed.keys.contains($0) }) {
            guard let bytes = try view.get(key[...]) else { return .unknown }
            let document = Document(trusted: bytes)
            if changed.keys.isEmpty || sort?.isEmpty ?? true { return .match(key: key, document: document) }
            try consider(key, document)
        } else if let failure = found.failure, !changed.keys.contains(failure.record) {
            throw failure.error
        } else if !found.isComplete {
            return .unknown
        }
        try changed.forEachDocument(in: view) { key, document in
            if try filter.isAlwaysTrue || filter.matches(document) { try consider(key, document) }
        }
        return best.map { .match(key: $0.key, document: $0.document) } ?? .nothing
    }
}
