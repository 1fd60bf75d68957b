import Algorithms
import CairnBase
import CairnProtocol
import CairnStorage
import Synchronization

/// What a leader knows of those values of unique indexes that many deleted documents have had.
///
/// An entry ends with its document's `_id`. A value that is taken and given up again and again, as the name of a lock
/// is, leaves a deletion behind each time, and a check that passed them all would take longer with each.
///
/// - Invariant: it is told of every batch that is applied, so what it knows is exact for applied state.
struct CrowdedValues {
    /// One value: the beginning that its entries share.
    final class Value {
        let prefix: [UInt8]
        /// Writes after this version have been seen.
        let since: Version
        /// Of the last of them.
        fileprivate(set) var lastWrite = Version.zero
        /// What has to be read to know the entries; nil once they are known.
        private(set) var survey: Survey?
        /// Whether entries exist. Deleted ones are kept until the survey is in, which may still have seen them.
        private var exists: [[UInt8]: Bool] = [:]
        fileprivate var usedAt: Version

        fileprivate init(_ prefix: [UInt8], in engine: Engine) {
            self.prefix = prefix
            (since, usedAt) = (engine.lastVersion, engine.lastVersion)
            survey = Survey(engine: engine, prefix: prefix)
        }

        /// The entries that applied state has.
        var entries: some Sequence<[UInt8]> {
            precondition(survey == nil, "the entries of a crowded value are asked for before its survey")
            return exists.keys
        }

        /// Takes in what ``survey`` has found. Whatever was written since it was made is newer, or the same.
        func finishSurvey(finding found: [[UInt8]]) {
            exists.merge(found.map { ($0, true) }) { written, _ in written }
            exists = exists.filter(\.value)
            survey = nil
        }

        fileprivate func note(_ entry: ArraySlice<UInt8>, exists isPut: Bool, at version: Version) {
            lastWrite = max(lastWrite, version)
            exists[Array(entry)] = isPut || survey != nil ? isPut : nil
        }
    }

    /// The one walk over all entries of a value, for any thread. Writes that ask meanwhile share it.
    final class Survey: Sendable {
        private let engine: Engine
        private let prefix: [UInt8]
        private let found = Mutex<[[UInt8]]?>(nil)

        fileprivate init(engine: Engine, prefix: [UInt8]) { (self.engine, self.prefix) = (engine, prefix) }

        /// Waits for a walk that is under way.
        func shared() throws -> [[UInt8]] {
            try found.withLock { found in
                let entries = try found ?? walk()
                found = entries
                return entries
            }
        }

        func walk() throws -> [[UInt8]] {
            guard let upper = ByteOrder.successor(ofPrefix: prefix) else { return [] }
            let cursor = try ReadView(engine: engine, version: nil).range(lower: prefix[...], upper: upper[...])
            var entries: [[UInt8]] = []
            while try cursor.next() { entries.append(Array(cursor.key)) }
            return entries
        }
    }

    /// What a survey has found, on its way back to the evaluation.
    struct Surveyed: Sendable {
        let survey: Survey
        let entries: [[UInt8]]
    }

    /// In the order of their prefixes, of which none begins with another.
    private var values: [Value] = []
    private var byteCount = 0
    private var sweptAt: UInt64 = 0

    private static let countMax = 1_024
    private static let bytesMax = 4 << 20
    /// A value that nobody asks about for so long is forgotten: each one costs every write a comparison.
    private static let idleMilliseconds: UInt64 = 600_000

    /// The value with that prefix, if it is known to be crowded.
    func use(_ prefix: ArraySlice<UInt8>, in engine: Engine) -> Value? {
        guard !values.isEmpty, let value = value(of: prefix) else { return nil }
        value.usedAt = engine.lastVersion
        return value
    }

    /// Begins to follow a value, in the place of those that have rested longest.
    mutating func add(_ prefix: ArraySlice<UInt8>, in engine: Engine) -> Value {
        if let known = use(prefix, in: engine) { return known }
        while values.count >= Self.countMax || byteCount + prefix.count > Self.bytesMax,
            let oldest = values.indices.min(by: { values[$0].usedAt < values[$1].usedAt })
        {
            byteCount -= values.remove(at: oldest).prefix.count
        }
        let value = Value(Array(prefix), in: engine)
        values.insert(value, at: count(atOrBefore: prefix))
        byteCount += prefix.count
        return value
    }

    /// Takes in a batch that was applied. Ranges are deleted only of indexes that nobody asks about any more.
    mutating func note(_ batch: WriteBatch, at version: Version) {
        guard !values.isEmpty else { return }
        batch.forEach { operation in
            switch operation {
            case .put(let key, _): value(of: key)?.note(key, exists: true, at: version)
            case .delete(let key): value(of: key)?.note(key, exists: false, at: version)
            case .deleteRange: break
            }
        }
        let now = VersionClock.milliseconds(of: version)
        guard now > sweptAt + Self.idleMilliseconds else { return }
        sweptAt = now
        values.removeAll { VersionClock.milliseconds(of: $0.usedAt) + Self.idleMilliseconds < now }
        byteCount = values.reduce(0) { $0 + $1.prefix.count }
    }

    /// The value whose prefix `key` begins with.
    private func value(of key: ArraySlice<UInt8>) -> Value? {
        values[..<count(atOrBefore: key)].last.flatMap { ByteOrder.hasPrefix(key, $0.prefix[...]) ? $0 : nil }
    }

    private func count(atOrBefore key: ArraySlice<UInt8>) -> Int {
        values.partitioningIndex { ByteOrder.compare($0.prefix, key) > 0 }
    }
}
