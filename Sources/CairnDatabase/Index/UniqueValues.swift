import CairnBSON
import CairnProtocol

/// Checks against the tip that the values which one document takes in unique indexes are free.
struct UniqueValues {
    private let change: DocumentChange

    init(of change: DocumentChange) { self.change = change }

    private var document: Document { change.new ?? change.old ?? Document() }

    /// To be called before a value is taken or given up.
    func claim(_ value: ArraySlice<UInt8>, except own: ValueJournal? = nil, _ write: WriteOperation) throws
        -> WriteNeed?
    {
        write.term.journals.note(.one(value), in: change.collection.id, except: own)
        return try write.term.lock(Array(value), in: change.collection.id, for: write.transaction)
    }

    /// Checks that no other document has an entry with the same fields.
    ///
    /// - Parameter isOneOfMany: true if the document has so many entries that a worker has to find this one's value
    ///   for the error.
    /// - Throws: ``QueryError`` 11000.
    func validate(
        _ entry: [UInt8], in index: IndexState, isOneOfMany: Bool, _ write: inout WriteOperation
    ) throws -> WriteNeed? {
        try isTaken(entry, in: index, write).need(orThen: { isTaken in
            guard isTaken else { return nil }
            let (document, namespace) = (document, change.collection.descriptor.namespace)
            let statement = isOneOfMany ? change.statement : nil
            let error = try write.prepare(\.duplicate, from: document, of: statement, isLong: true) {
                index.duplicate(entry, of: document, namespace: namespace)
            }
            return try error.need(orUse: { throw $0 })
        })
    }

    private func isTaken(_ entry: [UInt8], in index: IndexState, _ write: WriteOperation) throws -> WriteStep<Bool> {
        let (term, fields) = (write.term, index.uniquePart(of: entry, record: change.key))
        if let value = term.crowded.use(fields, in: term.engine) { return try isTaken(value, besides: entry, write) }
        guard let upper = ByteOrder.successor(ofPrefix: fields) else { return .ready(false) }
        let cursor = try write.view.range(
            lower: fields, upper: upper[...], passedMax: term.options.entriesOfCrowdedValue)
        while try cursor.next() {
            // Encoded values end where they say, so what begins with these fields has exactly these fields.
            if ByteOrder.compare(cursor.key, entry[...]) != 0 { return .ready(true) }
        }
        guard cursor.hasGivenUp else { return .ready(false) }
        return try isTaken(term.crowded.add(fields, in: term.engine), besides: entry, write)
    }

    /// A transaction sees the same as applied state has: it holds the value's lock, which it got only because nobody
    /// has written the value since its snapshot.
    private func isTaken(
        _ value: CrowdedValues.Value, besides entry: [UInt8], _ write: WriteOperation
    ) throws -> WriteStep<Bool> {
        if let survey = value.survey,
            let need = try entries(by: survey, write).need(orUse: { value.finishSurvey(finding: $0) })
        {
            return .needs(need)
        }
        let layers = write.transaction?.layers ?? write.term.tip.layers
        func isOthers(_ key: [UInt8]) -> Bool {
            if case .some(nil) = layers.lookup(key[...]) { return false }
            return key != entry
        }
        func hasOthers(_ table: TipTable) -> Bool {
            var cursor = table.cursor(atOrAfter: value.prefix[...])
            while let written = cursor.entry, written.key.starts(with: value.prefix) {
                if written.value != nil, isOthers(written.key) { return true }
                cursor.next()
            }
            return false
        }
        return .ready(value.entries.contains(where: isOthers) || layers.tables.contains(where: hasOthers))
    }

    private func entries(by survey: CrowdedValues.Survey, _ write: WriteOperation) throws -> WriteStep<[[UInt8]]> {
        guard write.canOffload, let statement = change.statement else { return .ready(try survey.walk()) }
        let done = write.prepared?.done[statement]?.survey
        if let found = try done?.result.get(), found.survey === survey { return .ready(found.entries) }
        // A statement whose values push each other out of the table would never end on a worker.
        let attempt = (done?.attempt ?? 0) + 1
        guard attempt <= WritePreparation.roundsMax else { return .ready(try survey.walk()) }
        let work = DocumentWork(\.survey, of: statement, on: Document(), attempt: attempt) {
            CrowdedValues.Surveyed(survey: survey, entries: try survey.shared())
        }
        return .needs(.work(work))
    }

    // MARK: - Many values

    /// How often workers run for one check. Mostly once; twice where the journal has grown long.
    private static let checkRoundsMax = 12

    /// Claims and checks the values of long arrays.
    ///
    /// A million values take seconds to check, and other writes go on meanwhile. So a worker checks them against the
    /// state of one moment, and a journal tells which of them anybody has touched since.
    ///
    /// - Precondition: the document's record is locked, so no transaction guards the whole collection.
    /// - Throws: ``QueryError`` 11000; 257 in a transaction.
    func validate(_ bulks: [UniqueBulk], _ write: inout WriteOperation) throws -> WriteNeed? {
        guard !bulks.isEmpty else { return nil }
        guard let statement = change.statement else { preconditionFailure("bulks come from a statement's worker") }
        let term = write.term
        guard write.transaction == nil || bulks.reduce(0, { $0 + $1.entries.count }) <= term.options.transactionLocksMax
        else { throw GroupFailure.error(term.tooLarge) }
        let known = write.prepared?.done[statement]
        let check = try known?.uniqueness.flatMap { done -> UniqueCheck? in
            let check = try done.result.get()
            return check.bulks.elementsEqual(bulks) { $0.entries.table === $1.entries.table } ? check : nil
        }
        let attempt = check == nil ? 1 : (known?.uniqueness?.attempt ?? 0) + 1
        func offload(_ compute: @escaping @Sendable () throws -> UniqueCheck) -> WriteNeed {
            .work(DocumentWork(\.uniqueness, of: statement, on: document, attempt: attempt, compute))
        }
        func clear(_ entry: TipTable.Entry, of bulk: UniqueBulk, _ write: inout WriteOperation) throws -> WriteNeed? {
            if let need = try claim(bulk.value(of: entry), except: check?.journal, write) { return need }
            return entry.value == nil ? nil : try validate(entry.key, in: bulk.index, isOneOfMany: true, &write)
        }

        write.liftBudget()
        // One whose document or values keep changing would never end on a worker.
        guard attempt <= Self.checkRoundsMax, known?.entries?.attempt ?? 0 < WritePreparation.roundsMax else {
            for bulk in bulks {
                for entry in bulk.entries.table.entries {
                    if let need = try clear(entry, of: bulk, &write) { return need }
                }
            }
            return nil
        }
        guard let begun = check, term.journals.isWhole(begun.journal) else {
            return offload(beginCheck(of: bulks, write))
        }
        let notes = Array(begun.journal.notes[begun.notesRead...])
        guard notes.reduce(0, { $0 + $1.count }) <= term.options.entriesOfDocumentAtOnce else {
            return offload { begun.reading(notes) }
        }
        let whole = begun.reading(notes)
        for (bulk, entry) in whole.suspects {
            if let need = try clear(entry, of: bulk, &write) { return need }
        }
        guard !whole.isCutShort else { return offload(beginCheck(of: bulks, write)) }
        for bulk in bulks { term.journals.note(.many(bulk), in: change.collection.id, except: whole.journal) }
        if let transaction = write.transaction { try term.lock(checked: whole, for: transaction) }
        return nil
    }

    private func beginCheck(of bulks: [UniqueBulk], _ write: WriteOperation) -> @Sendable () throws -> UniqueCheck {
        let term = write.term
        let state = UniqueCheck.State(
            engine: term.engine, tip: term.tip.lend(), applied: term.appliedPosition, locks: term.transactions.locks,
            transaction: write.transaction, overlay: write.transaction?.lend())
        let journal = term.journals.begin(in: change.collection.id)
        let suspectsMax = term.options.entriesOfDocumentAtOnce / 8 + 1
        return { try UniqueCheck(bulks, in: state, followedBy: journal, suspectsMax: suspectsMax) }
    }
}
