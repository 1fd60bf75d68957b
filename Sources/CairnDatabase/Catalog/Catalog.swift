import CairnBSON
import CairnBase
import CairnProtocol
import CairnStorage

/// A group's copies of the descriptors of its collections, kept in memory beside the system space that stores them.
///
/// There are two of them on a leader: that of the applied state, which readers go by, and that of the tip, which writes
/// go by. They are values, and sharing costs nothing until one changes.
package struct Catalog: Sendable {
    /// The group's own number: which chunks of a descriptor are its.
    let group: GroupID
    private(set) var collections: [CollectionID: CollectionState] = [:]
    private(set) var dropped: Set<CollectionID> = []
    private var flags: [CollectionID: [IndexID: IndexFlags]] = [:]
    private(set) var ceiling = Version(rawValue: 0)
    /// Entries and keys of this level may be written.
    private(set) var level = Level.first
    /// False from the start of a new or first-level tablet until its log has the cluster's level. The first release can
    /// still open such a tablet, so it takes no transactions, recordings or shipments.
    var hasRecordedLevel: Bool { level > .first }
    private(set) var recordings: [WatchScope: Recording] = [:]
    private(set) var changeLosses = ChangeLogLosses()
    /// Whether pieces of a ``Shipment`` are stored. To look for them would mean to pass all that were deleted.
    private(set) var hasPieces = false

    init(group: GroupID) {
        self.group = group
    }

    @inline(__always)
    subscript(_ id: CollectionID) -> CollectionState? { collections[id] }

    func flags(of collection: CollectionID, _ index: IndexID) -> IndexFlags {
        flags[collection]?[index] ?? []
    }

    /// Reads the system space of the applied state.
    ///
    /// - Throws: ``DatabaseError`` with code `corruption` or `storage`.
    init(group: GroupID, reading engine: Engine) throws {
        self.init(group: group)
        let version = engine.lastVersion
        hasPieces = try engine.get(SystemKey.hasPieces.bytes) != nil
        for kind in [SystemKey.Kind.ceiling, .level, .dropped, .indexFlags, .descriptor, .recording, .changeLosses] {
            let lower = SystemKey.prefix(kind)
            let upper = SystemKey.prefixEnd(kind)
            let iterator = try engine.makeIterator(lower: lower[...], upper: upper[...])
            try iterator.seekToFirst()
            while iterator.isValid {
                try note(key: iterator.key, value: iterator.value, at: version)
                try iterator.next()
            }
        }
    }

    /// Traps unless each collection's state is that of its descriptor, and no dropped one is left. O(indexes).
    func checkInvariants() {
        for (id, state) in collections {
            precondition(state.id == id && id != .system, "collection \(state.id) is filed under \(id)")
            precondition(!dropped.contains(id), "collection \(id) is dropped, and still has a descriptor")
            precondition(
                state.indexes.lazy.map(\.id).elementsEqual(state.descriptor.indexes.lazy.map(\.id)),
                "collection \(id) has other indexes than its descriptor")
            for index in state.indexes {
                precondition(index.flags == flags(of: id, index.id), "index \(index.id) of \(id) has outdated flags")
            }
            let slots = state.descriptor.chunks.reduce(0) { $0 + ($1.group == group ? $1.slots.count : 0) }
            precondition(
                state.owned.count == slots, "\(group) owns \(state.owned.count) of its \(slots) slots of \(id)")
        }
    }

    /// The descriptors that a batch stores, in its order. Any thread may work them out ahead.
    static func descriptors(in batch: WriteBatch) throws -> [CollectionDescriptor] {
        var found: [CollectionDescriptor] = []
        try batch.forEach { operation throws in
            if case .put(let key, let value) = operation, isDescriptor(key) { found.append(try descriptor(value)) }
        }
        return found
    }

    private static func isDescriptor(_ key: ArraySlice<UInt8>) -> Bool {
        if SystemKey.contains(key), case .descriptor = SystemKey(key) { true } else { false }
    }

    private static func descriptor(_ value: ArraySlice<UInt8>) throws -> CollectionDescriptor {
        try CollectionDescriptor(Document(validating: value).compacted())
    }

    /// Takes in a collection's descriptor, which is new or replaces the former one.
    mutating func adopt(_ descriptor: CollectionDescriptor, at version: Version) throws {
        let id = descriptor.id
        collections[id] = try CollectionState(
            descriptor, group: group, flags: flags[id] ?? [:], previous: collections[id], at: version)
    }

    /// Takes in what a batch did to the system space.
    ///
    /// - Parameter descriptors: none, or what ``descriptors(in:)`` says of the batch.
    mutating func apply(_ batch: WriteBatch, at version: Version, descriptors: [CollectionDescriptor] = []) throws {
        var ahead = descriptors[...]
        try batch.forEach { operation throws in
            switch operation {
            case .put(let key, _) where !ahead.isEmpty && Self.isDescriptor(key):
                try adopt(ahead.removeFirst(), at: version)
            case .put(let key, let value): try note(key: key, value: value, at: version)
            case .delete(let key): try note(key: key, value: nil, at: version)
            case .deleteRange: break
            }
        }
    }

    /// Takes in one key of the system space; others are passed over.
    ///
    /// - Parameter value: nil for a deletion.
    mutating func note(key: ArraySlice<UInt8>, value: ArraySlice<UInt8>?, at version: Version) throws {
        guard SystemKey.contains(key) else { return }
        switch SystemKey(key) {
        case .descriptor(let id):
            guard let value else {
                collections[id] = nil
                return
            }
            try adopt(try Self.descriptor(value), at: version)
        case .dropped(let id):
            if value != nil { dropped.insert(id) }
        case .indexFlags(let id, let index):
            guard let value, let byte = value.first else {
                flags[id]?[index] = nil
                return
            }
            let new = IndexFlags(rawValue: byte)
            flags[id, default: [:]][index] = new
            guard let state = collections[id], let at = state.indexes.firstIndex(where: { $0.id == index }) else {
                return
            }
            var indexes = state.indexes
            let becomesReady = !indexes[at].isReady && new.contains(.ready)
            indexes[at] = IndexState(indexes[at], flags: new, readySince: becomesReady ? version : nil)
            collections[id] = CollectionState(state, indexes: indexes)
        case .ceiling:
            guard let value, let number = SystemKey.number(value) else {
                throw DatabaseError(.corruption, "the version ceiling is damaged")
            }
            ceiling = max(ceiling, Version(rawValue: number))
        case .level: level = try Level(stored: value)
        case .recording(let scope): recordings[scope] = try value.map(Recording.init(decoding:))
        case .changeLosses: changeLosses = try ChangeLogLosses(decoding: value ?? [])
        case .hasPieces: hasPieces = value != nil
        case .change, .session, .appliedTerm, .appliedConfiguration, .obsolete, .staged, .stagedPart, .piece,
            .writeOrder:
            break
        case nil: throw DatabaseError(.corruption, "a key of the system space is not known: \(Array(key))")
        }
    }
}

extension SystemKey {
    /// The eight little-endian bytes of a number that the system space holds.
    static func bytes(_ number: UInt64) -> [UInt8] {
        (0..<8).map { UInt8(truncatingIfNeeded: number >> UInt64(8 * $0)) }
    }

    /// - Returns: nil unless there are eight bytes.
    static func number(_ bytes: ArraySlice<UInt8>) -> UInt64? {
        bytes.count == 8 ? bytes.reversed().reduce(0) { $0 << 8 | UInt64($1) } : nil
    }

    /// The key after all of a kind's.
    static func prefixEnd(_ kind: Kind) -> [UInt8] {
        KeySpace.prefix(.system, IndexID(kind.rawValue + 1))
    }
}
