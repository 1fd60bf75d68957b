import CairnDatabase
import CairnDefects
import CairnFiles
import CairnProtocol
public import CairnRaft
public import CairnReplication
import CairnStorage

/// The state machine under the log.
extension DataGroup: ReplicatedStateMachine {
    public var appliedIndex: LogIndex { context.appliedIndex }
    public var appliedTerm: Term { Term(rawValue: database.appliedTerm) }
    public var appliedConfiguration: [UInt8]? { database.appliedConfiguration }
    public var durableIndex: LogIndex { LogIndex(rawValue: database.durableIndex) }
    public var hasUnreplicatedWork: Bool { database.transactions?.hasOpen == true }
    public var damage: String? { tablet.damage }

    public func prepare(_ entries: [Entry]) -> Int { entries.firstIndex { !unpacker.isReady($0) } ?? entries.count }

    public func apply(_ entries: ArraySlice<Entry>) throws {
        do throws(DatabaseError) {
            for entry in entries { try unpacker.apply(entry) }
        } catch {
            switch error.storage?.code {
            case .outOfSpace:
                noteApplied()
                throw ReplicationError(.outOfSpace, group: group, "\(error)")
            case .corruption: throw ReplicationError(.damaged, group: group, "\(error)")
            default: throw error
            }
        }
        noteApplied()
    }

    private func noteApplied() {
        context.watches.endMet()
        proposer.noteApplied()
    }

    public func roleDidChange(_ role: ReplicaRole) {
        let former = exchange(&context.role, with: role)
        guard role != former else { return }
        if case .follower(let leader) = role { onLeaderChange?(leader) } else { onLeaderChange?(context.node) }
        if former.isLeader { stepDown() }
        proposer.beginTipIfReady()
    }

    /// Ends all that waits for this replica as a leader.
    func stepDown() {
        proposer.endTip(.outcomeUnknown(in: group))
        Responder(context).evict(after: .leadership, .outcomeUnknown(in: group))
        context.watches.endLeadership()
    }

    public func checkpoint(into directory: String) throws -> LogIndex {
        LogIndex(rawValue: try database.engine.checkpoint(into: directory))
    }

    public func lendCheckpoint(into directory: String) throws -> (LogIndex, LentTables) {
        let (mark, lent) = try database.engine.checkpoint(into: directory, lends: true)
        return (LogIndex(rawValue: mark), lent)
    }

    public func install(from directory: String) throws {
        precondition(!role.isLeader, "a leader installs no snapshot")
        if context.options.defects.contains(.omitTableFromSnapshot) {
            let table = try tablet.fileSystem.list(directory).last { $0.hasSuffix(".sst") }
            if let table { try tablet.fileSystem.remove("\(directory)/\(table)") }
        }
        try tablet.install(from: directory)
        unpacker.removeAll()
        context.watches.endMet()
    }

    public func scrub() { tablet.scrub(on: context.workers) }

    public func noteDamage() throws { try tablet.noteDamage() }

    public var unflushedBytes: Int {
        let statistics = database.engine.statistics
        return statistics.memtableBytes + statistics.frozenBytes
    }

    public func advanceDurability() { database.engine.requestFlush() }
}
