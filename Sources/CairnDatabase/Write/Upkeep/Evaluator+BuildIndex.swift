import CairnBSON
import CairnQuery
import CairnStorage

extension Evaluator {
    /// Reads some documents and writes the entries that they lack in an index which writes maintain already.
    ///
    /// Steps may be repeated and may be split between leaders: an entry that is written again stays the same. The
    /// place to go on comes back with the answer, which is given only when what it rests on has committed.
    func buildIndex(
        _ request: GroupRequest, _ collection: CollectionState, _ context: EvaluationContext
    ) throws -> GroupReply {
        guard let index = BuildIndexBody(request.body).index.flatMap(collection.index)
        else { throw QueryError(.indexNotFound, "no such index in \(collection.descriptor.namespace)") }
        if index.isReady { return GroupReply(StepReply(scanned: 0)) }
        guard index.isMaintained else {
            throw QueryError(.indexBuildAborted, "index \(index.descriptor.name) is of rules that this node lacks")
        }
        // Documents that earlier rules told apart stay; only new ones are refused.
        let isChecked = index.descriptor.isUnique && !index.descriptor.isInternal

        let step = try prepared?.indexStep?.renewed(in: view) ?? IndexBuildStep(request, of: collection, in: view)
        var (records, next) = (step.records, step.next)

        // A step is one statement: what collides is found before anything is written. Documents of the step itself may
        // collide too, so the fields that it adds are remembered.
        var added = IndexChanges()
        var fields: [ArraySlice<UInt8>: Int] = [:]
        var isMultikey = false
        for (position, record) in records.enumerated() {
            let isLong = EntryEstimate.isMore(than: options.entriesOfDocumentAtOnce, of: record.document, in: [index])
            // A document with many entries is a step of its own.
            var isEnough =
                added.written.count >= step.entriesMax || added.byteCount >= IndexBuildStep.bytesMax
                || isLong && position > 0 || !added.bulks.isEmpty
            var (own, isSpread) = (IndexChanges(), false)
            if !isEnough { isSpread = try addEntries(of: record, in: index, isLong: isLong, to: &own) }
            let entries = own.written
            if hasTransactions || !journals.isEmpty {
                // An entry that is written now would outlast what a staged transaction does to it at an older version.
                do {
                    try lock(record.key, in: collection)
                    for entry in entries where isChecked {
                        try claim(index.uniquePart(of: entry.key, record: record.key), in: collection)
                    }
                } catch is Locked where position > 0 { isEnough = true }
            }
            if isEnough {
                next = record.key
                records.removeSubrange(position...)
                break
            }
            isMultikey = isMultikey || isSpread
            if isChecked {
                let unique = own.bulks.map { UniqueBulk($0, in: index, record: record.key) }
                try requireFree(unique, of: record.document, in: collection, 0)
            }
            // Some of those may be there. To write them again is quicker than to look.
            added.bulks += own.bulks
            added.byteCount += own.byteCount
            for entry in entries {
                if isChecked {
                    let part = index.uniquePart(of: entry.key, record: record.key)
                    let first = fields.updateValue(position, forKey: part)
                    if try first.map({ $0 != position }) ?? isTaken(index, entry.key, record: record.key) {
                        throw index.duplicate(
                            entry.key, of: record.document, namespace: collection.descriptor.namespace)
                    }
                }
                // Entries lie all over the index. To write one again costs less than to ask the disk for it.
                if try !view.hasInMemory(entry.key[...]) { added.written.append(entry) }
            }
        }
        try write(added, in: collection)
        var flags = index.flags
        if isMultikey { flags.insert(.multikey) }
        if next == nil { flags.insert(.ready) }
        if flags != index.flags { try putSystem(.indexFlags(collection.id, index.id), [flags.rawValue]) }
        if isBatchFull { closeBatch(nowMilliseconds: context.nowMilliseconds) }

        return GroupReply(
            StepReply(
                scanned: records.count, resume: next?.dropFirst(KeySpace.prefixBytes),
                slots: next.map { view.slots(of: collection, before: $0[...], .cacheOnly) }))
    }

    /// - Returns: whether they make the index multikey.
    private func addEntries(
        of record: (key: [UInt8], document: Document), in index: IndexState, isLong: Bool,
        to entries: inout IndexChanges
    ) throws -> Bool {
        let (key, document) = record
        guard isLong else { return try entries.add(index, record: key, old: nil, new: document, options) }
        let known = try longDifferences([index], record: key, old: nil, new: document, nil, of: 0)?[index.id]
        let isMultikey =
            try known.map { entries.add($0) } ?? entries.add(index, record: key, old: nil, new: document, options)
        try requireFit(entries, (nil, nil, nil), for: document, of: 0)
        return isMultikey
    }
}

extension GroupDatabase {
    /// The indexes of the applied state that are not filled yet, with the collection's epoch.
    public var unfinishedIndexes: [(collection: CollectionID, epoch: UInt64, index: IndexID)] {
        catalog.collections.values.flatMap { collection in
            collection.indexes.compactMap { index in
                index.isReady || collection.owned.isEmpty ? nil : (collection.id, collection.epoch, index.id)
            }
        }.sorted { ($0.0, $0.2) < ($1.0, $1.2) }
    }
}
