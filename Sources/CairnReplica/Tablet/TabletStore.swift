import CairnBase
import CairnDatabase
import CairnFiles
import CairnReplication
import CairnScheduling
import CairnStorage

/// A replica's tablet on the disk: opens it, knows of its damage, and replaces it by a snapshot.
///
/// A damaged tablet stays as it is until another one is there. Meanwhile the database has an empty one.
final class TabletStore {
    let database: GroupDatabase
    let fileSystem: any FileSystem
    private let group: GroupID
    private let directory: String
    private let openEngine: (String) throws -> Engine
    /// Why the tablet could not be opened; nil if it could.
    private var openingDamage: String?
    private var isScrubbing = false

    init(
        group: GroupID, directory: String, fileSystem: any FileSystem, options: GroupDatabaseOptions,
        openEngine: @escaping (String) throws -> Engine
    ) throws {
        (self.group, self.directory, self.fileSystem, self.openEngine) = (group, directory, fileSystem, openEngine)
        let tablet = try TabletDirectory.current(in: directory, fileSystem)
        try TabletDirectory.removeOthers(than: tablet, in: directory, fileSystem)
        func openDatabase(_ path: String) throws -> GroupDatabase {
            try GroupDatabase(engine: try openEngine(path), group: group, options: options)
        }
        openingDamage = try TabletDirectory.notedDamage(in: directory, fileSystem)
        if openingDamage == nil {
            do {
                database = try openDatabase(tablet)
                return
            } catch  where Self.isDamage(error) {
                openingDamage = "\(error)"
            }
        }
        database = try openDatabase(try TabletDirectory.makeStandIn(in: directory, fileSystem))
    }

    /// Whether a tablet failed because its bytes are not what was written. A key that is missing is no damage.
    private static func isDamage(_ error: any Error) -> Bool {
        switch error {
        case let error as StorageError: error.code == .corruption
        case let error as DatabaseError: error.code == .corruption || error.storage?.code == .corruption
        default: false
        }
    }

    var damage: String? { openingDamage ?? database.damage.map { "\($0)" } }

    func noteDamage() throws { try TabletDirectory.noteDamage(damage ?? "", in: directory, fileSystem) }

    func scrub(on workers: (any Workers)?) {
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
        if let workers { workers.submit(.unbounded(.reads), work, then: conclude) } else { conclude(work()) }
    }

    /// Takes the snapshot's files into a directory of their own, opens them, and then says with one atomic write that
    /// this is the tablet.
    func install(from snapshot: String) throws {
        let (tablet, engine, system) = try switchTablet(to: snapshot)
        // What the old tablet could not flush is in the new one.
        try? database.engine.close()
        database.replaceEngine(engine, holding: system)
        openingDamage = nil
        // What stays is removed at the next start.
        try? TabletDirectory.removeOthers(than: tablet, in: directory, fileSystem)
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
}
