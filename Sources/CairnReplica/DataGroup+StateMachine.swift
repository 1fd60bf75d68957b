import CairnDatabase
import CairnDefects
public import CairnFiles
public import CairnRaft
public import CairnReplication
import CairnScheduling
import CairnStorage

/// The state machine under the log.
extension DataGroup: ReplicatedStateMachine {
    public var appliedIndex: LogIndex { LogIndex(rawValue: database.appliedIndex) }
    public var appliedTerm: Term { Term(rawValue: database.appliedTerm) }
    public var appliedConfiguration: [UInt8]? { database.appliedConfiguration }
    public var durableIndex: LogIndex { LogIndex(rawValue: database.durableIndex) }

    public func apply(_ entries: ArraySlice<Entry>) throws {
        do throws(DatabaseError) {
            for entry in entries { try apply(entry) }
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

    private func apply(_ entry: Entry) throws(DatabaseError) {
        let (index, term) = (entry.index.rawValue, entry.term.rawValue)
        switch entry.kind {
        case .normal:
            let unpacked = unpacking.isEmpty ? nil : unpacking[entry.index]
            try database.apply(index: index, term: term, payload: entry.payload, unpacked: unpacked?.entry)
            if unpacked != nil { unpacking[entry.index] = nil }
        case .empty: try database.applyEmpty(index: index, term: term)
        case .configuration: try database.applyConfiguration(index: index, term: term, payload: entry.payload)
        }
    }

    private func noteApplied() {
        window.noteApplied(through: database.appliedPosition)
        if !unpacking.isEmpty { unpackNext() }
        endWatches(.met)
        beginTermIfReady()
    }

    public func roleDidChange(_ role: ReplicaRole) {
        let former = self.role
        guard role != former else { return }
        self.role = role
        if case .follower(let leader) = role { onLeaderChange?(leader) } else { onLeaderChange?(node) }
        switch (former, role) {
        case (.follower, .follower): return
        case (.leader, _): loseOffice()
        case (.follower, .leader): break
        }
        if case .leader = role {
            hasLostTip = false
            beginTermIfReady()
        }
    }

    private func loseOffice() {
        if database.isLeading {
            endTerm(outcomeLost)
        }
        evict(after: .office, outcomeLost)
        endWatches(.officeLost)
    }

    public func checkpoint(into directory: String) throws -> LogIndex {
        LogIndex(rawValue: try database.engine.checkpoint(into: directory))
    }

    public func lendCheckpoint(into directory: String) throws -> (LogIndex, LentTables) {
        let (mark, lent) = try database.engine.checkpoint(into: directory, lends: true)
        return (LogIndex(rawValue: mark), lent)
    }

    /// Takes the snapshot's files into a directory of their own, opens them, and then says with one atomic write that
    /// this is the tablet.
    public func install(from directory: String) throws {
        precondition(!role.isLeader, "a leader installs no snapshot")
        if options.defects.contains(.omitTableFromSnapshot) {
            let table = try fileSystem.list(directory).last { $0.hasSuffix(".sst") }
            if let table { try fileSystem.remove("\(directory)/\(table)") }
        }
        let (tablet, engine, system) = try switchTablet(to: directory)
        // What the old tablet could not flush is in the new one.
        try? database.engine.close()
        database.replaceEngine(engine, holding: system)
        openingDamage = nil
        unpacking = [:]
        endWatches(.met)
        // What stays is removed at the next start.
        try? TabletDirectory.removeOthers(than: tablet, in: self.directory, fileSystem)
    }

    /// Makes a snapshot's files the tablet on the disk. The old one is not touched, so that it goes on if this fails.
    private func switchTablet(to source: String) throws -> (String, Engine, GroupDatabase.SystemSpace) {
        var tablet: String?
        var opened: Engine?
        do {
            let staged = try TabletDirectory.next(in: directory, fileSystem)
            tablet = staged
            try TabletDirectory.stage(from: source, as: staged, fileSystem)
            let engine = try openEngine(staged)
            opened = engine
            let system = try database.readSystemSpace(of: engine)
            try TabletDirectory.switchTo(staged, in: directory, fileSystem)
            return (staged, engine, system)
        } catch {
            try? opened?.close()
            if let tablet {
                // A switch that shows and may not be durable leaves it to the next start which tablet counts.
                guard try TabletDirectory.current(in: directory, fileSystem) != tablet else { throw error }
                try? fileSystem.removeTree(tablet)
            }
            if Self.isDamage(error) { throw ReplicationError(.damaged, group: group, "\(error)") }
            throw ReplicationError(.snapshotIO, group: group, "a snapshot could not be installed: \(error)")
        }
    }

    public func scrub() {
        guard !isScrubbing else { return }
        let engine = database.engine
        let work: @Sendable () -> StorageError? = {
            do throws(StorageError) { try engine.verify() } catch { return error }
            return nil
        }
        let conclude: (StorageError?) -> Void = { [weak self] error in
            self?.isScrubbing = false
            if let error { self?.database.note(error) }
        }
        isScrubbing = true
        if let readers { readers.submit(.unbounded(.reads), work, then: conclude) } else { conclude(work()) }
    }

    public var damage: String? {
        if let openingDamage { return openingDamage }
        return database.damage.map { "\($0)" }
    }

    /// What was written down about the damage of the tablet in a group's directory, which need not be open; nil when
    /// there is none.
    public static func notedDamage(in directory: String, _ fileSystem: any FileSystem) throws -> String? {
        try TabletDirectory.notedDamage(in: directory, fileSystem)
    }

    public func noteDamage() throws {
        try TabletDirectory.noteDamage(damage ?? "", in: directory, fileSystem)
    }

    public var unflushedBytes: Int {
        let statistics = database.engine.statistics
        return statistics.memtableBytes + statistics.frozenBytes
    }

    public func advanceDurability() {
        database.engine.requestFlush()
    }

    /// Closes the tablet; the replica is not used after that.
    public func close() throws {
        endTerm("the node is shutting down")
        unpacking = [:]
        // Threads that read for nobody any more would keep the node from its end.
        running.interruptAll()
        loseOffice()
        deliver()
        try database.engine.close()
    }
}
