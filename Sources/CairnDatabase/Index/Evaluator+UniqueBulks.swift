import CairnBSON

// An array of a million values in a unique index takes seconds to check, and other writes go on meanwhile. So another
// thread checks them against the state of one moment, and a journal tells which of them anybody has touched since.
extension Evaluator {
    /// How often other threads work for one check. Mostly once; twice where the journal has grown long.
    private static let checkRoundsMax = 12

    /// Does for many values what ``claim(_:in:except:)`` and ``isTaken(_:_:record:for:)`` do for one.
    ///
    /// - Precondition: the document's record is locked, so no transaction guards the whole collection.
    /// - Throws: as those; error 11000.
    func requireFree(_ bulks: [UniqueBulk], of document: Document, in collection: CollectionState, _ statement: Int)
        throws
    {
        guard !bulks.isEmpty else { return }
        guard transaction == nil || bulks.reduce(0, { $0 + $1.entries.count }) <= options.transactionLocksMax else {
            throw GroupFailure.error(tooLarge)
        }
        let known = prepared?.done[statement]
        let done = known?[.uniqueness]
        let check = (try done?.result.get() as? UniqueCheck).flatMap { check in
            check.bulks.elementsEqual(bulks) { $0.entries.table === $1.entries.table } ? check : nil
        }
        let attempt = check == nil ? 1 : (done?.attempt ?? 0) + 1
        func elsewhere(_ compute: @escaping @Sendable () throws -> UniqueCheck) -> Unprepared {
            let work = DocumentWork(kind: .uniqueness, input: document, attempt: attempt) { try compute() }
            return Unprepared(statement: statement, after: nil, work: work)
        }
        func clear(_ entry: TipTable.Entry, of bulk: UniqueBulk) throws {
            try claim(bulk.value(of: entry), in: collection, except: check?.journal)
            guard entry.value != nil, try isTaken(bulk.index, entry.key, record: bulk.record, for: statement) else {
                return
            }
            throw try duplicate(entry.key, in: bulk.index, collection, of: document, statement)
        }

        letGoOn()
        // One whose document or values keep changing would never end elsewhere.
        guard attempt <= Self.checkRoundsMax, known?[.entries]?.attempt ?? 0 < WritePreparation.roundsMax else {
            for bulk in bulks { for entry in bulk.entries.table.entries { try clear(entry, of: bulk) } }
            return
        }
        guard let begun = check, journals.isWhole(begun.journal) else {
            throw elsewhere(beginCheck(of: bulks, in: collection))
        }
        let notes = Array(begun.journal.notes[begun.notesRead...])
        guard notes.reduce(0, { $0 + $1.count }) <= options.entriesOfDocumentAtOnce else {
            throw elsewhere { begun.reading(notes) }
        }
        let whole = begun.reading(notes)
        for (bulk, entry) in whole.suspects { try clear(entry, of: bulk) }
        guard !whole.isCutShort else { throw elsewhere(beginCheck(of: bulks, in: collection)) }
        for bulk in bulks { journals.note(.many(bulk), in: collection.id, except: whole.journal) }
        try lock(checked: whole)
    }

    private func beginCheck(of bulks: [UniqueBulk], in collection: CollectionState)
        -> @Sendable () throws -> UniqueCheck
    {
        let state = UniqueCheck.State(
            engine: engine, tip: tip.lend(), applied: appliedPosition, locks: transactions.locks,
            transaction: transaction, overlay: transaction?.lend())
        let (journal, suspectsMax) = (journals.begin(in: collection.id), options.entriesOfDocumentAtOnce / 8 + 1)
        return { try UniqueCheck(bulks, in: state, followedBy: journal, suspectsMax: suspectsMax) }
    }
}
