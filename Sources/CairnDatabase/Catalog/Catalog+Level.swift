import CairnProtocol
import CairnStorage

// A group's log records the cluster's level before anything of that level is written to it. So a replica that knows too
// little stops at that entry and says why, and does not take what follows for damage.
extension Catalog {
    /// - Throws: `tooNew` when the batch records a level above `newest`.
    func requireLevel(in batch: WriteBatch, atMost newest: Level) throws {
        let key = SystemKey.level.bytes[...]
        try batch.forEach { operation throws in
            if case .put(key, let value) = operation { try requireLevel(stored: value, atMost: newest) }
        }
    }

    func requireLevel(stored value: ArraySlice<UInt8>, atMost newest: Level) throws(DatabaseError) {
        let level = try Level(stored: value)
        guard level > newest else { return }
        throw DatabaseError(
            .tooNew,
            "group \(group.rawValue) is at level \(level), and this node knows levels up to \(newest): "
                + "upgrade it, or raise its node.level")
    }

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
