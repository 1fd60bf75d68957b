import CairnBSON
import CairnProtocol
import CairnStorage

/// The documents whose entries one request puts into an index that is being filled.
struct IndexBuildStep {
    /// Bytes of documents that one step reads, and of entries that it writes: some milliseconds' work.
    static let bytesMax = 1 << 20
    /// Entries that any step may write: a document with an array has many.
    private static let entriesLeast = 2_000
    /// Documents that the loop reads for a step.
    private static let documentsMax = 250

    private(set) var records: [(key: [UInt8], document: Document)] = []
    /// The key of the record behind them; nil when there is none.
    private(set) var next: [UInt8]?
    /// Entries after which it ends, though there are more records.
    let entriesMax: Int

    init(_ request: GroupRequest, of collection: CollectionState, in view: ReadView) throws {
        let asked = BuildIndexBody(request.body)
        let limit = asked.documentsMax ?? Self.documentsMax
        entriesMax = max(limit, Self.entriesLeast)
        var bytes = 0
        let cursor = try Self.records(of: collection, asked, in: view)
        while try cursor.next() {
            guard records.count < limit, bytes < Self.bytesMax else {
                next = Array(cursor.key)
                return
            }
            records.append((Array(cursor.key), Document(trusted: cursor.value)))
            bytes += cursor.value.count
        }
    }

    /// Of some records, whose documents ``renewed(in:)`` reads.
    private init(_ keys: [[UInt8]], next: [UInt8]?) {
        (records, self.next, entriesMax) = (keys.map { ($0, Document()) }, next, Self.entriesLeast)
    }

    /// The records that the build has not come to.
    static func records(of collection: CollectionState, _ asked: BuildIndexBody, in view: ReadView) throws
        -> RangeCursor
    {
        let all = KeySpace.records(of: collection.id)
        return try view.range(lower: (all.lower + (asked.resume?.data ?? []))[...], upper: all.upper[...])
    }

    /// The same documents as they are now, without a walk past the deleted ones between them.
    func renewed(in view: ReadView) throws -> IndexBuildStep {
        var (step, bytes) = (self, 0)
        step.records = []
        for (key, _) in records {
            guard bytes < Self.bytesMax else {
                step.next = key
                break
            }
            guard let value = try view.get(key[...]) else { continue }
            step.records.append((key, Document(trusted: value)))
            bytes += value.count
        }
        return step
    }

    /// Reads some documents and writes their entries into an index which writes maintain already.
    ///
    /// Steps may be repeated and may be split between leaders: an entry that is written again stays the same. The
    /// place to go on comes back with the answer, which is given only when what it rests on has committed.
    static func execute(
        _ request: GroupRequest, on collection: CollectionState, _ write: inout WriteOperation
    ) throws -> WriteStep<GroupReply> {
        guard let index = BuildIndexBody(request.body).index.flatMap(collection.index)
        else { throw QueryError(.indexNotFound, "no such index in \(collection.descriptor.namespace)") }
        if index.isReady { return .ready(GroupReply(StepReply(scanned: 0))) }
        guard index.isMaintained else {
            throw QueryError(.indexBuildAborted, "index \(index.descriptor.name) is of rules that this node lacks")
        }
        var run: IndexRun?
        if takesRun(request, for: index, write) {
            guard case .made(let made)? = write.prepared?.indexRun else { return .needs(write.askForIndexRun()) }
            run = made
        }
        let outdated = run?.outdated(by: write.term.recent, in: collection.id)
        let known = outdated.map { IndexBuildStep($0.records, next: run?.next) } ?? write.prepared?.indexStep
        var step = try known?.renewed(in: write.view) ?? IndexBuildStep(request, of: collection, in: write.view)
        var (added, flags) = (IndexChanges(), index.flags)
        if let need = try step.validate(index, of: collection, into: &added, &flags, &write) { return .needs(need) }

        var scanned = step.records.count
        if let run, let outdated {
            try write.put(IndexChanges(bulks: [run.bulk]), in: collection)
            added.removed = outdated.entries
            flags.formUnion(run.flags.stored(at: write.term.catalog.level))
            scanned = run.documentCount
        }
        try write.put(added, in: collection)
        if step.next == nil { flags.insert(.ready) }
        if flags != index.flags {
            write.beginApplying()
            try write.term.putSystem(.indexFlags(collection.id, index.id), [flags.rawValue])
        }
        write.term.closeBatchIfFull(write.context)
        let slots = step.next.map { write.view.slots(of: collection, before: $0[...], .cacheOnly) }
        let resume = step.next?.dropFirst(KeySpace.prefixBytes)
        return .ready(GroupReply(StepReply(scanned: scanned, resume: resume, slots: slots)))
    }

    /// Whether a worker is to make the step's entries. It cannot see what collides or is locked, and a collection that
    /// one step fills is not worth the way.
    private static func takesRun(_ request: GroupRequest, for index: IndexState, _ write: WriteOperation) -> Bool {
        write.canOffload && !index.descriptor.isUnique && BuildIndexBody(request.body).resume != nil
            && !write.term.hasTransactions && write.term.journals.isEmpty
    }

    /// Finds the entries to write, and what collides, before anything is written. The step ends early, before the
    /// first document that is too much for it or locked.
    private mutating func validate(
        _ index: IndexState, of collection: CollectionState, into added: inout IndexChanges, _ flags: inout IndexFlags,
        _ write: inout WriteOperation
    ) throws -> WriteNeed? {
        // Documents that earlier rules told apart stay; only new ones are refused. A predecessor that was never
        // filled has not shown its values to differ under any rules.
        let isUnproven = index.descriptor.predecessor.flatMap(collection.index)
            .map { !$0.isReady && !$0.descriptor.isInternal }
        let isChecked = index.descriptor.isUnique && (isUnproven ?? !index.descriptor.isInternal)
        // Documents of the step itself may collide too, so the fields that it adds are remembered.
        var fields: [ArraySlice<UInt8>: Int] = [:]
        let (few, level) = (write.term.options.entriesOfDocumentAtOnce, write.term.catalog.level)
        for (position, (key, document)) in records.enumerated() {
            let isLong = EntryEstimate.isMore(than: few, of: document, in: [index])
            // A document with many entries is a step of its own.
            if added.written.count >= entriesMax || added.byteCount >= Self.bytesMax || isLong && position > 0
                || !added.bulks.isEmpty
            {
                end(before: position)
                break
            }
            // Only the entries of such a document are offloaded.
            let change = DocumentChange(
                collection: collection, key: key, old: nil, new: document, statement: isLong ? 0 : nil)
            var own = IndexChanges()
            let made = try Self.addEntries(of: change, in: index, to: &own, &write)
            if let need = made.need(orUse: { flags.formUnion($0.stored(at: level)) }) { return need }
            if let need = try Self.lock(change, isChecked ? own.written : [], in: index, write) {
                guard position > 0 else { return need }
                end(before: position)
                break
            }
            let values = UniqueValues(of: change)
            if isChecked,
                let need = try values.validate(own.bulks.map { UniqueBulk($0, in: index, record: key) }, &write)
            {
                return need
            }
            for entry in own.written where isChecked {
                let first = fields.updateValue(position, forKey: index.uniquePart(of: entry.key, record: key))
                if let first, first != position {
                    throw index.duplicate(entry.key, of: document, namespace: collection.descriptor.namespace)
                }
                if first == nil, let need = try values.validate(entry.key, in: index, isOneOfMany: false, &write) {
                    return need
                }
            }
            // Some of them may be there. To write them again is quicker than to look.
            added.add(own)
        }
        return nil
    }

    private mutating func end(before position: Int) {
        next = records[position].key
        records.removeSubrange(position...)
    }

    /// - Returns: in which way they make the index multikey.
    private static func addEntries(
        of change: DocumentChange, in index: IndexState, to entries: inout IndexChanges, _ write: inout WriteOperation
    ) throws -> WriteStep<IndexFlags> {
        try IndexChanges.prepareMany(of: change, in: [index], touched: nil, &write).then { known in
            let flags =
                try known?[index.id].map { entries.add($0) }
                ?? entries.add(index, record: change.key, old: nil, new: change.new, write.term.options)
            let need = change.statement == nil ? nil : try change.validateSize(entries, (nil, nil, nil), &write)
            return need.map(WriteStep.needs) ?? .ready(flags)
        }
    }

    /// An entry that is written now would outlast what a staged transaction does to it at an older version.
    private static func lock(
        _ change: DocumentChange, _ unique: [IndexEntry], in index: IndexState, _ write: WriteOperation
    ) throws -> WriteNeed? {
        guard write.term.hasTransactions || !write.term.journals.isEmpty else { return nil }
        if let need = try write.term.lock(document: change.key, in: change.collection.id, for: nil) { return need }
        for entry in unique {
            let value = index.uniquePart(of: entry.key, record: change.key)
            if let need = try UniqueValues(of: change).claim(value, write) { return need }
        }
        return nil
    }
}
