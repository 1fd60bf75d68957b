import CairnBase
import CairnProtocol
import CairnStorage

/// A group's records of changes, under the system's keys, in the order of their positions (``ChangePosition``).
///
/// They are written in the batch of what they tell of, so a replica has both or neither, from a snapshot too.
enum ChangeLog {
    static let prefix = SystemKey.prefix(.change)

    static func key(_ position: ChangePosition) -> [UInt8] { prefix + position.bytes }

    /// The bounds of all records after a version.
    static func keys(after version: Version) -> (from: ArraySlice<UInt8>, to: ArraySlice<UInt8>) {
        (key(ChangePosition(after: version))[...], SystemKey.prefixEnd(.change)[...])
    }

    @inline(__always)
    static func contains(_ key: ArraySlice<UInt8>) -> Bool { SystemKey.contains(key) && key.starts(with: prefix) }

    /// A staged transaction's writes, with its records at the version at which it has committed.
    static func dating(_ writes: WriteBatch, _ version: Version) -> WriteBatch {
        var hasRecords = false
        writes.forEach { if case .put(let key, _) = $0, contains(key) { hasRecords = true } }
        guard hasRecords else { return writes }
        var dated = WriteBatch()
        writes.forEach { operation in
            switch operation {
            case .put(let key, let value):
                guard case .change(var position)? = SystemKey(key) else { return dated.put(key, value) }
                position.version = version
                dated.put(self.key(position), value)
            case .delete(let key): dated.delete(key)
            case .deleteRange(let from, let to): dated.deleteRange(from: from, to: to)
            }
        }
        return dated
    }
}

/// That a group records the changes in a scope: `since u64 LE ‖ until u64 LE`.
struct Recording: Equatable {
    /// All that changed there after this version was recorded.
    var since: Version
    /// When it ends unless somebody asks for it again, in milliseconds since 1970.
    var until: UInt64

    var encoded: [UInt8] { SystemKey.bytes(since.rawValue) + SystemKey.bytes(until) }
}

extension Recording {
    init(decoding bytes: ArraySlice<UInt8>) throws(ProtocolError) {
        var reader = ByteReader(bytes)
        self.init(since: Version(try reader.integer(UInt64.self)), until: try reader.integer(UInt64.self))
        try reader.expectEnd()
    }
}

/// What a change log has lost: `trimmed u64 LE ‖ ended u64 LE`.
struct ChangeLogLosses: Equatable {
    /// Records up to this version are deleted.
    var trimmed = Version.zero
    /// When a recording last ended. Nobody knows any more what was recorded before, so that cannot be filled in.
    var ended = Version.zero

    var encoded: [UInt8] { SystemKey.bytes(trimmed.rawValue) + SystemKey.bytes(ended.rawValue) }
}

extension ChangeLogLosses {
    init(decoding bytes: ArraySlice<UInt8>) throws(ProtocolError) {
        var reader = ByteReader(bytes)
        self.init(trimmed: Version(try reader.integer(UInt64.self)), ended: Version(try reader.integer(UInt64.self)))
        try reader.expectEnd()
    }
}

extension Catalog {
    /// How many scopes are recorded.
    package var recordingCount: Int { recordings.count }

    /// Whether anything was ever recorded here.
    package var hasChangeLog: Bool { !recordings.isEmpty || changeLosses.ended != .zero }

    /// After which version all changes in a scope were recorded; nil when they are not.
    func recordedSince(_ scope: WatchScope) -> Version? { scope.withWider.compactMap { recordings[$0]?.since }.min() }

    /// Records up to this version are not given out, whether they are deleted yet or not.
    func lost(nowMilliseconds now: UInt64, _ options: GroupDatabaseOptions) -> Version {
        max(changeLosses.trimmed, VersionClock.version(milliseconds: now - min(now, options.changesKeptMilliseconds)))
    }

    /// Whether streams may hear of a collection's documents. In the meta group they hear of no user and no secret.
    func isWatchable(_ collection: CollectionState) -> Bool {
        group == .meta ? collection.id == .catalog || collection.id == .notices : !collection.descriptor.isCopy
    }
}
