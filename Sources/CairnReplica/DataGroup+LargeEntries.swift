import CairnDatabase
public import CairnRaft
import CairnScheduling

// To copy, compress or sort an entry of many megabytes would hold the loop, so other threads do that. The group's later
// entries wait meanwhile; its heartbeats and other groups do not. They are the threads for lookups, where no query is
// ahead.
extension DataGroup {
    enum Unpacking {
        /// For the entries before it to be applied.
        case waiting(@Sendable () -> UnpackedEntry?)
        case underWay
        /// Nil for an entry that does not decode, which is reported when it is applied.
        case done(UnpackedEntry?)

        var entry: UnpackedEntry? { if case .done(let entry) = self { entry } else { nil } }
    }

    /// The next proposal; nil when there is none, or it has to be packed first.
    func takePackedProposal(nowMilliseconds now: UInt64) -> Proposal? {
        guard let readers, let pack = database.packingOfNextProposal(nowMilliseconds: now) else {
            return database.takeProposal(nowMilliseconds: now)
        }
        window.beginPacking()
        let sort = database.sortingOfNextProposal
        readers.submit(.foreground, pack) { [weak self] in self?.window.endPacking() }
        if let sort { readers.submit(.foreground, sort) {} }
        return nil
    }

    public func prepare(_ entries: [Entry]) -> Int {
        guard let readers else { return entries.count }
        return entries.firstIndex { $0.kind == .normal && !isReady(for: $0, readers) } ?? entries.count
    }

    private func isReady(for entry: Entry, _ readers: any Workers) -> Bool {
        let index = entry.index
        switch unpacking.isEmpty ? nil : unpacking[index] {
        case .waiting, .underWay: return false
        case .done: return true
        case nil: break
        }
        guard let unpack = database.unpacking(of: entry.payload, term: entry.term.rawValue) else { return true }
        if index.rawValue > database.appliedIndex + 1, database.unpackingReadsTablet(entry.payload) {
            unpacking[index] = .waiting(unpack)
        } else {
            run(unpack, for: index, readers)
        }
        return false
    }

    /// Begins with the entry behind the last applied one, if it has waited for that.
    func unpackNext() {
        let next = LogIndex(rawValue: database.appliedIndex + 1)
        if let readers, case .waiting(let unpack)? = unpacking[next] { run(unpack, for: next, readers) }
    }

    private func run(_ work: @escaping @Sendable () -> UnpackedEntry?, for index: LogIndex, _ readers: any Workers) {
        unpacking[index] = .underWay
        readers.submit(.foreground, work) { [weak self] unpacked in
            // A snapshot may have taken its place.
            guard let self, unpacking[index] != nil else { return }
            unpacking[index] = .done(unpacked)
            consensus?.resumeApplying(in: group)
        }
    }
}
