import CairnBase
import CairnRaft
import CairnReplica
import CairnReplication
import CairnRouter
import CairnStorage

/// A group's state machine with a witness beside it.
final class ObservedGroup: ReplicatedStateMachine {
    private let group: DataGroup
    private let node: NodeID
    private unowned let simulation: Simulation

    init(_ group: DataGroup, on node: NodeID, simulation: Simulation) {
        self.group = group
        self.node = node
        self.simulation = simulation
    }

    var appliedIndex: LogIndex { group.appliedIndex }
    var appliedTerm: Term { group.appliedTerm }
    var appliedConfiguration: [UInt8]? { group.appliedConfiguration }
    var durableIndex: LogIndex { group.durableIndex }
    var damage: String? { group.damage }

    func noteDamage() throws { try group.noteDamage() }

    func prepare(_ entries: [Entry]) -> Int { group.prepare(entries) }

    func apply(_ entries: ArraySlice<Entry>) throws {
        let before = group.appliedIndex
        defer { simulation.safety.observe(applied: entries, of: group.group, on: node, behind: before) }
        try group.apply(entries)
    }

    func roleDidChange(_ role: ReplicaRole) {
        simulation.safety.observe(role, of: group.group, on: node)
        group.roleDidChange(role)
    }

    func checkpoint(into directory: String) throws -> LogIndex { try group.checkpoint(into: directory) }
    func lendCheckpoint(into directory: String) throws -> (LogIndex, LentTables) {
        try group.lendCheckpoint(into: directory)
    }
    func install(from directory: String) throws { try group.install(from: directory) }
    func scrub() { group.scrub() }
    /// Tablets are small here, and snapshots are to wait for flushes all the same.
    var unflushedBytes: Int { group.unflushedBytes * 16 }
    func advanceDurability() { group.advanceDurability() }
}
