import CairnBase
import CairnStorage
import Synchronization

/// What one replica gives to a read over several groups (``JointRead``): its tablet, and the collections as it has applied them.
/// It may be used on any thread.
public struct GroupShare: Sendable {
    public let group: GroupID
    let engine: Engine
    let catalog: Catalog
    let options: GroupDatabaseOptions
    let damageMet: DamageMet
    let unsettled: StagedTransactions.Unsettled
}

/// The first damage that somebody met who reads a tablet on another thread.
final class DamageMet: Sendable {
    private let error = Mutex<StorageError?>(nil)

    func note(_ met: StorageError) { error.withLock { $0 = $0 ?? met } }

    func take() -> StorageError? {
        error.withLock { error in
            defer { error = nil }
            return error
        }
    }
}
