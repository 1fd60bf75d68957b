import CairnProtocol
import CairnStorage

// A group's log records the cluster's level before anything of that level is written to it. So a replica that knows too
// little stops at that entry and says why, and does not take what follows for damage.
extension GroupDatabase {
    /// The level of the applied state.
    public var level: Level { catalog.level }

    /// Puts a higher level into the open proposal. Does nothing on a follower, or when the tip has that level.
    public func record(_ level: Level) {
        guard let evaluator, evaluator.catalog.level < level else { return }
        // Only a value that does not decode could fail.
        try? evaluator.putSystem(.level, SystemKey.bytes(UInt64(level.rawValue))[...])
    }

    /// - Throws: when the batch records a level that this replica does not know.
    func requireKnownLevel(in batch: WriteBatch) throws {
        let key = SystemKey.level.bytes[...]
        try batch.forEach { operation throws in
            if case .put(key, let value) = operation { try requireKnown(Level(stored: value)) }
        }
    }

    func requireKnown(_ level: Level) throws(DatabaseError) {
        guard level > options.newestLevel else { return }
        throw DatabaseError(
            .tooNew,
            "group \(group.rawValue) is at level \(level), and this node knows levels up to \(options.newestLevel): "
                + "upgrade it, or raise its node.level")
    }
}

extension Catalog {
    /// - Throws: a failure that routers try again, unless ``hasRecordedLevel``.
    func requireRecordedLevel() throws {
        guard hasRecordedLevel else {
            throw GroupFailure.unavailable("group \(group.rawValue) has not recorded the cluster's level yet")
        }
    }
}

extension Level {
    init(stored value: ArraySlice<UInt8>?) throws(DatabaseError) {
        guard let number = value.flatMap(SystemKey.number).flatMap({ UInt16(exactly: $0) }) else {
            throw DatabaseError(.corruption, "the group's level is damaged")
        }
        self.init(rawValue: number)
    }
}
