import CairnBSON
import CairnQuery

extension Evaluator {
    /// To be called before a value of a unique index is taken or given up.
    ///
    /// - Throws: as ``lock(_:in:)``.
    func claim(_ value: ArraySlice<UInt8>, in collection: CollectionState, except own: ValueJournal? = nil) throws {
        journals.note(.one(value), in: collection.id, except: own)
        try lock(Array(value), in: collection)
    }

    /// The error for an entry that is taken.
    ///
    /// - Parameter statement: given where the document has many entries, among which another thread is to look for it.
    func duplicate(
        _ entry: [UInt8], in index: IndexState, _ collection: CollectionState, of document: Document, _ statement: Int?
    ) throws -> QueryError {
        let namespace = collection.descriptor.namespace
        return try work(.duplicate, on: document, of: statement, isLong: true) {
            index.duplicate(entry, of: document, namespace: namespace)
        }
    }

    /// Whether another document has an entry with the same fields.
    ///
    /// - Parameter statement: its place in the request; nil when it cannot be put aside.
    /// - Throws: ``Unprepared`` when another thread has to look at the value first.
    func isTaken(_ index: IndexState, _ entry: [UInt8], record: [UInt8], for statement: Int? = nil) throws -> Bool {
        let fields = index.uniquePart(of: entry, record: record)
        if let value = crowded.use(fields, in: engine) { return try isTaken(value, besides: entry, for: statement) }
        guard let upper = ByteOrder.successor(ofPrefix: fields) else { return false }
        let cursor = try view.range(lower: fields, upper: upper[...], passedMax: options.entriesOfCrowdedValue)
        do {
            while try cursor.next() {
                // Encoded values end where they say, so what begins with these fields has exactly these fields.
                if ByteOrder.compare(cursor.key, entry[...]) != 0 { return true }
            }
            return false
        } catch is RangeCursor.PassedTooMany {
            return try isTaken(crowded.add(fields, in: engine), besides: entry, for: statement)
        }
    }

    /// A transaction sees the same as applied state has: it holds the value's lock, which it got only because nobody
    /// has written the value since its snapshot.
    private func isTaken(_ value: CrowdedValues.Value, besides entry: [UInt8], for statement: Int?) throws -> Bool {
        if let survey = value.survey { value.finishSurvey(finding: try entries(by: survey, for: statement)) }
        let layers = transaction?.layers ?? tip.layers
        func isOthers(_ key: [UInt8]) -> Bool {
            if case .some(nil) = layers.lookup(key[...]) { return false }
            return key != entry
        }
        return value.entries.contains(where: isOthers)
            || layers.tables.contains { table in
                var cursor = table.cursor(atOrAfter: value.prefix[...])
                while let written = cursor.entry, written.key.starts(with: value.prefix) {
                    if written.value != nil, isOthers(written.key) { return true }
                    cursor.next()
                }
                return false
            }
    }

    private func entries(by survey: CrowdedValues.Survey, for statement: Int?) throws -> [[UInt8]] {
        guard isBounded, let statement else { return try survey.walk() }
        let done = prepared?.done[statement]?[.survey]
        if let found = try done?.result.get() as? CrowdedValues.Surveyed, found.survey === survey {
            return found.entries
        }
        // A statement whose values push each other out of the table would never end elsewhere.
        let attempt = (done?.attempt ?? 0) + 1
        guard attempt <= WritePreparation.roundsMax else { return try survey.walk() }
        let work = DocumentWork(kind: .survey, input: Document(), attempt: attempt) {
            CrowdedValues.Surveyed(survey: survey, entries: try survey.shared())
        }
        throw Unprepared(statement: statement, after: nil, work: work)
    }
}
