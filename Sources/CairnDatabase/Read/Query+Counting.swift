import CairnBSON
import CairnProtocol
import CairnQuery
import CairnStorage

extension Query {
    // MARK: - count, distinct

    func count() throws -> GroupReply {
        let arguments = try FindArguments(summarizing: request.body)
        guard arguments.meansEverything else {
            return GroupReply(CountReply(count: try preparedPlan(arguments, for: .count).count()))
        }
        let (totals, isCounted) = try countRecords()
        let body = CountReply(count: arguments.page.count(of: Int(totals.documents))).document
        return GroupReply(body: isCounted ? Self.body(body, counted: totals) : body)
    }

    private func preparedPlan(_ arguments: FindArguments, for consumer: ColumnPlan.Consumer) throws -> QueryPlan {
        let plan = try QueryPlan(arguments, for: consumer, of: self)
        noteUse(of: plan.selection.plan)
        try plan.prepare()
        return plan
    }

    /// How much the group has of the collection, if that was noted with each change.
    func totals(in view: ReadView) throws -> CollectionTotals? {
        func stored(in view: ReadView) throws -> CollectionTotals? {
            try CollectionTotals.of(collection.id, in: view, era: CollectionTotals.era(in: view))
        }
        guard let parts = joint[collection.id]?.parts else { return usesTotals ? try stored(in: view) : nil }
        var sum = CollectionTotals()
        for part in parts {
            let view = ReadView(engine: part.engine, version: view.version, limit: view.limit)
            guard let totals = try stored(in: view) else { return nil }
            sum = sum + totals
        }
        return sum
    }

    /// What the leader is to remember, if the documents were counted for that.
    private static func body(_ body: Document, counted: CollectionTotals) -> Document {
        var body = body
        body.set(countedField, [.int64(counted.documents), .int64(counted.bytes)])
        return body
    }

    private static let countedField = "counted"

    /// What an answer says that was counted for the leader to remember.
    static func counted(in body: Document) -> CollectionTotals? {
        guard let numbers = body[countedField]?.asArray?.compactMap(\.int64Exactly), numbers.count == 2 else {
            return nil
        }
        return CollectionTotals(documents: numbers[0], bytes: numbers[1])
    }

    /// Looks the number of documents up or counts them; no document is looked at.
    ///
    /// - Returns: the totals, and whether the leader is to remember them.
    func countRecords() throws -> (totals: CollectionTotals, isCounted: Bool) {
        let view = makeView()
        if let known = try totals(in: view) { return (known, false) }
        let lower = KeySpace.prefix(collection.id, .records)
        let upper = KeySpace.prefix(collection.id, IndexID(1))
        let iterator = try view.range(lower: lower[...], upper: upper[...])
        var counted = CollectionTotals()
        while try iterator.next() {
            try view.limit?.count()
            if collection.owns(iterator.key) {
                counted.documents += 1
                // Bytes are only for the leader.
                if recount != nil { counted.bytes += Int64(iterator.value.count) }
            }
        }
        return (counted, recount != nil)
    }

    func distinct() throws -> GroupReply {
        let key = try FindBody(request.body).requiredDistinctKey()
        let arguments = try FindArguments(summarizing: request.body, distinctKey: key)
        let none = try Distinct(path: key, collation: arguments.collation(in: collection))
        return GroupReply(
            DistinctReply(values: try preparedPlan(arguments, for: .distinct(none)).distinctValues().values))
    }

    // MARK: - statistics, validate

    /// Counts what the group holds of a collection. Asked of any epoch: operators and the catalog want to know too.
    func statistics() throws -> GroupReply {
        switch StatisticsBody(request.body).subject {
        case .sizes: try sizes()
        case .indexUses: usage()
        case .plans: plans(false)
        case .forgetPlans: plans(true)
        }
    }

    private func sizes() throws -> GroupReply {
        let view = makeView()
        let known = try totals(in: view)
        var records = try measure(KeySpace.prefix(collection.id, .records), view, entriesMax: known == nil ? .max : nil)
        if let known {
            if records.count > 0 { records.keyBytes = records.keyBytes * known.documents / records.count }
            (records.count, records.valueBytes) = (known.documents, known.bytes)
        }
        let indexes = try collection.indexes.map { index -> SizesReply.Index in
            let entries = try measure(index.prefix, view)
            return (index.id, index.descriptor.name, index.isReady, entries.count, entries.keyBytes)
        }
        return GroupReply(
            SizesReply(
                count: records.count, size: records.valueBytes, storageSize: records.keyBytes + records.valueBytes,
                indexes: indexes))
    }

    /// How often queries went by each index, counted by this replica.
    private func usage() -> GroupReply {
        let uses =
            [(collection.descriptor.idIndexName, true, collection.idUse)]
            + collection.indexes.filter { !$0.descriptor.isInternal }.map { ($0.descriptor.name, $0.isReady, $0.use) }
        let counted = uses.map { name, isReady, use -> IndexUsesReply.Use in
            let (count, since) = use.read(now: context.nowMilliseconds)
            return (name, isReady, count, since)
        }
        return GroupReply(IndexUsesReply(uses: counted))
    }

    /// Which indexes this replica remembers for queries of which shape.
    private func plans(_ forgets: Bool) -> GroupReply {
        if forgets { collection.planCache.removeAll() }
        let plans = collection.planCache.all.map { shape, entry -> Document in
            [
                "createdFromQuery": [
                    "query": .document(entry.filter), "sort": .document(entry.sort), "projection": [:],
                ],
                "queryHash": Value(shape.text), "planCacheKey": Value(shape.text), "isActive": true,
                "works": .int64(Int64(entry.entries)), "uses": .int64(entry.uses),
                "indexName": Value(collection.index(entry.index)?.descriptor.name ?? ""),
            ]
        }
        return GroupReply(PlansReply(plans: plans))
    }

    /// Entries that are looked at to know how large they are on average.
    private static let entriesMeasured = 10_000

    /// Counts the keys with a prefix. Where they are many, how many and how large they are is estimated.
    ///
    /// - Parameter entriesMax: above which they are many; nil for the usual.
    private func measure(
        _ prefix: [UInt8], _ view: ReadView, entriesMax: Int? = nil
    ) throws -> (count: Int64, keyBytes: Int64, valueBytes: Int64) {
        let entriesMax = Int64(entriesMax ?? Self.entriesMeasured)
        guard let upper = ByteOrder.successor(ofPrefix: prefix) else { return (0, 0, 0) }
        let cursor = try view.range(lower: prefix[...], upper: upper[...])
        var result: (count: Int64, keyBytes: Int64, valueBytes: Int64) = (0, 0, 0)
        while try cursor.next() {
            if result.count == entriesMax {
                let all = Int64(try engine.estimateEntries(from: prefix[...], to: upper[...]))
                guard all > result.count else { break }
                result.keyBytes = result.keyBytes * all / result.count
                result.valueBytes = result.valueBytes * all / result.count
                result.count = all
                break
            }
            try view.limit?.count()
            result.count += 1
            result.keyBytes += Int64(cursor.key.count)
            result.valueBytes += Int64(cursor.value.count)
        }
        return result
    }

    /// Looks whether the documents are valid BSON, and compares the entries of each index with those that they ought to have.
    func validate() throws -> GroupReply {
        let view = makeView()
        let (records, invalid) = try checkDocuments(view)
        let known = try totals(in: view)
        var indexes: [ValidationReply.Index] = []
        if collection.hasBirths { indexes.append(try compareIDs(view)) }
        for index in collection.indexes where index.isMaintained && index.descriptor.predecessor == nil {
            let found = try compare(index, view)
            indexes.append((index.descriptor.name, found.entries, found.missing, found.extra))
        }
        let order = collection.cappedLimits == nil ? nil : try checkOrder(view)
        let isValid =
            invalid == 0 && (known ?? records) == records && order ?? (0, 0) == (0, 0)
            && indexes.allSatisfy { $0.missing == 0 && $0.extra == 0 }
        return GroupReply(
            ValidationReply(
                records: records.documents, invalid: invalid, indexes: indexes, order: order, noted: known?.documents,
                isValid: isValid))
    }

    private func documents(in view: ReadView) throws -> RangeCursor {
        let lower = KeySpace.prefix(collection.id, .records)
        let upper = KeySpace.prefix(collection.id, IndexID(1))
        return try view.range(lower: lower[...], upper: upper[...])
    }

    private func checkDocuments(_ view: ReadView) throws -> (records: CollectionTotals, invalid: Int64) {
        var result: (records: CollectionTotals, invalid: Int64) = (CollectionTotals(), 0)
        let cursor = try documents(in: view)
        while try cursor.next() {
            try view.limit?.count()
            result.records.documents += 1
            result.records.bytes += Int64(cursor.value.count)
            if (try? Document(validating: cursor.value)) == nil { result.invalid += 1 }
        }
        return result
    }

    /// Whether the `_id` entries lead to all records, and to nothing else.
    private func compareIDs(_ view: ReadView) throws -> ValidationReply.Index {
        var (found, missing): (Int64, Int64) = (0, 0)
        let cursor = try documents(in: view)
        while try cursor.next() {
            try view.limit?.count()
            let key = collection.idKey(Document(trusted: cursor.value)["_id"] ?? .null)
            if try view.recordKey(under: key)?[...] == cursor.key { found += 1 } else { missing += 1 }
        }
        let entries = try measure(KeySpace.prefix(collection.id, .ids), view, entriesMax: .max).count
        return (collection.descriptor.idIndexName, entries, missing, entries - found)
    }

    private func compare(
        _ index: IndexState, _ view: ReadView
    ) throws -> (entries: Int64, missing: Int64, extra: Int64) {
        var missing: Int64 = 0
        var expected: Int64 = 0
        let cursor = try documents(in: view)
        while try cursor.next() {
            try view.limit?.count()
            let wanted = try index.entries(
                of: Document(trusted: cursor.value), record: Array(cursor.key), bytesMax: options.indexEntryBytesMax)
            for entry in wanted.entries {
                guard let value = try view.get(entry.key[...]) else {
                    missing += 1
                    continue
                }
                // An entry may tell nothing, but nothing wrong.
                if value.isEmpty || value.elementsEqual(entry.value) { expected += 1 }
            }
        }
        let entries = try measure(index.prefix, view, entriesMax: .max).count
        // An index that is being built lacks what the build has not come to.
        return (entries, index.isReady ? missing : 0, entries - expected)
    }
}
