import CairnBSON
import CairnBase
import CairnProtocol
import CairnStorage

/// Changes of the group's copies of descriptors, which are log entries like everything else.
enum CatalogWrite {
    static func install(_ request: GroupRequest, _ write: inout WriteOperation) throws -> WriteStep<GroupReply> {
        let term = write.term
        let new: CollectionDescriptor
        do {
            new = try InstallBody(request.body).descriptor()
        } catch {
            throw QueryError(.badValue, "\(error)")
        }
        guard new.id != .system, new.id.rawValue < .max else { throw QueryError(.badValue, "no such collection id") }
        guard !term.catalog.dropped.contains(new.id) else { throw GroupFailure.droppedCollection }
        if InstallBody(request.body).yields, term.isChangingMany(in: new.id, write.context) {
            throw QueryError(
                .conflictingOperationInProgress, "a statement about many documents of \(new.namespace) is under way")
        }
        let old = term.catalog[new.id]
        if let old, old.epoch > new.epoch { return .ready(InstallBody.reply(newer: old.descriptor)) }
        if let old, old.epoch == new.epoch { return .ready(InstallBody.reply(epoch: old.epoch)) }

        guard old?.descriptor.layout ?? new.layout == new.layout else {
            throw QueryError(.badValue, "the records of \(new.namespace) cannot get another layout in place")
        }
        // What cannot be parsed must not get into the log: every replica would stumble over it.
        let state = try CollectionState(
            new, group: term.catalog.group, flags: [:], previous: old, at: Version(rawValue: 0))
        if let mistake = state.validation?.filter.knownMistake,
            new.options["validator"] != old?.descriptor.options["validator"]
        {
            throw mistake
        }
        let oldIndexes = old?.descriptor.indexes ?? []
        let known = Set(oldIndexes.map(\.id))
        let kept = Set(new.indexes.map(\.id))
        for index in new.indexes where !known.contains(index.id) {
            guard old == nil || index.id.rawValue >= old!.descriptor.nextIndexID else {
                throw QueryError(.badValue, "index number \(index.id) of \(new.namespace) was used before")
            }
        }
        for index in oldIndexes {
            if let same = new.indexes.first(where: { $0.id == index.id }), same.key != index.key {
                throw QueryError(.badValue, "index number \(index.id) of \(new.namespace) has got another key")
            }
        }

        var (document, shipped) = (Document(), [Document]?.none)
        let isLong = request.body.byteCount >= GroupRequest.largeDocumentBytes
        let encoded = try write.prepare(\.descriptor, from: request.body, of: 0, isLong: isLong) { new.document }
        if let need = encoded.need(orUse: { document = $0 }) { return .needs(need) }
        let sent = Shipment.validate([document], record: SystemKey.descriptor(new.id).bytes, of: 0, &write)
        if let need = sent.need(orUse: { shipped = $0 }) { return .needs(need) }
        if let need = term.endTransactions(in: new.id, write.context) { return .needs(need) }
        // In doubt, new indexes are filled and the documents counted again.
        let isEmpty = try old == nil || write.view.isPlainlyEmpty(new.id)

        write.beginApplying()
        for index in oldIndexes where !kept.contains(index.id) {
            try term.putSystem(.indexFlags(new.id, index.id), nil)
            let from = KeySpace.prefix(new.id, index.id)
            term.deleteRange(from: from, to: ByteOrder.successor(ofPrefix: from) ?? KeySpace.end(of: new.id))
        }
        for index in new.indexes where !known.contains(index.id) {
            try term.putSystem(.indexFlags(new.id, index.id), [(isEmpty ? IndexFlags.ready : []).rawValue])
        }
        try term.putSystem(descriptor: document)
        if let shipped { try term.leaveGaps(for: shipped) }
        // Documents in slots that are another group's now are not this group's any more, though they may still be here.
        if old == nil || old!.owned != state.owned { term.resetTotals(of: new.id, areKnown: isEmpty) }
        return .ready(InstallBody.reply(epoch: new.epoch))
    }

    static func drop(_ id: CollectionID, in term: Evaluator, _ context: EvaluationContext) throws
        -> WriteStep<GroupReply>
    {
        guard id != .system, id.rawValue < .max else { throw QueryError(.badValue, "no such collection id") }
        guard !term.catalog.dropped.contains(id) else { return .ready(GroupReply()) }
        if let need = term.endTransactions(in: id, context) { return .needs(need) }
        try removeDescriptor(id, in: term)
        term.forgetTotals(of: id)
        term.deleteRange(from: KeySpace.prefix(id, .records), to: KeySpace.end(of: id))
        try term.putSystem(.dropped(id), [])
        return .ready(GroupReply())
    }

    static func releaseIfEmpty(_ request: GroupRequest, _ write: WriteOperation) throws -> GroupReply {
        let (id, term) = (request.collection, write.term)
        guard let state = term.catalog[id] else {
            if term.catalog.dropped.contains(id) { throw GroupFailure.droppedCollection }
            return GroupReply(body: ["released": true])
        }
        guard state.epoch <= request.epoch else { throw GroupFailure.staleEpoch(current: state.epoch) }
        guard term.transactions.using(id).isEmpty, try write.view.isEmpty(prefix: KeySpace.prefix(id, .records)) else {
            return GroupReply(body: ["released": false])
        }
        write.beginApplying()
        try removeDescriptor(id, in: term)
        return GroupReply(body: ["released": true])
    }

    private static func removeDescriptor(_ id: CollectionID, in term: Evaluator) throws {
        guard let state = term.catalog[id] else { return }
        for index in state.indexes { try term.putSystem(.indexFlags(id, index.id), nil) }
        try term.putSystem(.descriptor(id), nil)
    }
}
