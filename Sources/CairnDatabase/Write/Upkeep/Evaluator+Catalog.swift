import CairnBSON
import CairnQuery
import CairnStorage

// The group's copies of descriptors, as log entries like everything else.
extension Evaluator {
    func installDescriptor(_ request: GroupRequest, _ context: EvaluationContext) throws -> GroupReply {
        let new: CollectionDescriptor
        do {
            new = try InstallBody(request.body).descriptor()
        } catch {
            throw QueryError(.badValue, "\(error)")
        }
        guard new.id != .system, new.id.rawValue < .max else { throw QueryError(.badValue, "no such collection id") }
        guard !catalog.dropped.contains(new.id) else { throw GroupFailure.droppedCollection }
        if InstallBody(request.body).yields, isChangingMany(in: new.id, context) {
            throw QueryError(
                .conflictingOperationInProgress, "a statement about many documents of \(new.namespace) is under way")
        }
        let old = catalog[new.id]
        if let old, old.epoch > new.epoch { return InstallBody.reply(newer: old.descriptor) }
        if let old, old.epoch == new.epoch { return InstallBody.reply(epoch: old.epoch) }

        // What cannot be parsed must not get into the log: every replica would stumble over it.
        let state = try CollectionState(
            new, group: catalog.group, flags: [:], previous: old, at: Version(rawValue: 0))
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

        let isLong = request.body.byteCount >= WriteShare.largeDocumentBytes
        let document = try work(.descriptor, on: request.body, of: 0, isLong: isLong) { new.document }
        let shipped = try requireShipped([document], record: SystemKey.descriptor(new.id).bytes, of: 0)
        try endTransactions(in: new.id, context)
        // In doubt, new indexes are filled and the documents counted again.
        let isEmpty = try old == nil || view.isPlainlyEmpty(new.id)
        for index in oldIndexes where !kept.contains(index.id) {
            try putSystem(.indexFlags(new.id, index.id), nil)
            let from = KeySpace.prefix(new.id, index.id)
            deleteRange(from: from, to: ByteOrder.successor(ofPrefix: from) ?? KeySpace.end(of: new.id))
        }
        for index in new.indexes where !known.contains(index.id) {
            try putSystem(.indexFlags(new.id, index.id), [(isEmpty ? IndexFlags.ready : []).rawValue])
        }
        try putSystem(descriptor: document)
        if let shipped { try leaveGaps(for: shipped) }
        // Documents in slots that are another group's now are not this group's any more, though they may still be here.
        if old == nil || old!.owned != state.owned { resetTotals(of: new.id, areKnown: isEmpty) }
        return InstallBody.reply(epoch: new.epoch)
    }

    func dropCollection(_ request: GroupRequest, _ context: EvaluationContext) throws -> GroupReply {
        let id = request.collection
        guard id != .system, id.rawValue < .max else { throw QueryError(.badValue, "no such collection id") }
        guard !catalog.dropped.contains(id) else { return GroupReply() }
        try endTransactions(in: id, context)
        try removeDescriptor(id)
        forgetTotals(of: id)
        deleteRange(from: KeySpace.prefix(id, .records), to: KeySpace.end(of: id))
        try putSystem(.dropped(id), [])
        return GroupReply()
    }

    func releaseIfEmpty(_ request: GroupRequest) throws -> GroupReply {
        let id = request.collection
        guard let state = catalog[id] else {
            if catalog.dropped.contains(id) { throw GroupFailure.droppedCollection }
            return GroupReply(body: ["released": true])
        }
        guard state.epoch <= request.epoch else { throw GroupFailure.staleEpoch(current: state.epoch) }
        guard transactions.using(id).isEmpty, try view.isEmpty(prefix: KeySpace.prefix(id, .records)) else {
            return GroupReply(body: ["released": false])
        }
        try removeDescriptor(id)
        return GroupReply(body: ["released": true])
    }

    private func removeDescriptor(_ id: CollectionID) throws {
        guard let state = catalog[id] else { return }
        for index in state.indexes { try putSystem(.indexFlags(id, index.id), nil) }
        try putSystem(.descriptor(id), nil)
    }
}
