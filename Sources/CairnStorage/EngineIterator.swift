import CairnBase

/// A walk over the keys of an engine as they were at one version, in both directions.
///
/// It holds on to the memtables and tables that it was made from, so writes, flushes and compactions neither disturb it
/// nor wait for it; drop it when done, because files that it needs stay until then. Reads may reach the disk, so every
/// move can throw; after an error, and after ``Engine/close()``, it cannot be used. One thread at a time.
public final class EngineIterator {
    private let engine: Engine
    private let view: ReadView
    /// The sources as one; the only one as it is.
    private let merged: InternalIterator
    private let tombstones: RangeTombstones
    private let lower: [UInt8]?
    private let upper: [UInt8]?
    private let version: UInt64

    /// Whether it stands on an entry.
    public var isValid: Bool { standsOnEntry }
    /// Not public itself: what only this module can change needs no guard against two changes at once.
    private var standsOnEntry = false

    /// Forward: `merged` stands on the entry that is shown. Backward: it stands before all entries of `savedKey`.
    private var isForward = true
    private let savedKey = KeyBuffer()
    private var savedValue: ArraySlice<UInt8> = []
    private var shownKey: ArraySlice<UInt8>?

    /// After so many entries of one key that nobody sees, a search is cheaper than another step.
    private static let stepsMax = 8
    private var circles = CircleGuard()
    private var gaps: GapWalk
    /// Whether no entry was newer than its version when it was made.
    private let isAtLast: Bool
    /// Deletions that it has passed, and how many of them the engine is told of at a time.
    private var deletions: UInt64 = 0
    private static let deletionsPerNote: UInt64 = 64

    /// Whether the last move is not done, because it has passed as many entries as ``IteratorOptions/passedAtOnce``
    /// allows. It stands on nothing then; ``resume()`` goes on with the move.
    public var isPaused: Bool { pause != nil }
    private var pause: Pause?
    private let passedAtOnce: Int

    private enum Pause {
        /// Within the entries of `savedKey`, if they are being skipped.
        case forward(isSkipping: Bool)
        case backward
    }

    init(
        engine: Engine, view: ReadView, children: [InternalIterator], tombstones: RangeTombstones, lower: [UInt8]?,
        upper: [UInt8]?, version: UInt64, isAtLast: Bool, gaps: GapWalk, passedAtOnce: Int
    ) {
        self.isAtLast = isAtLast
        self.gaps = gaps
        self.passedAtOnce = max(1, passedAtOnce)
        self.engine = engine
        self.view = view
        merged = children.count == 1 ? children[0] : MergingIterator(children)
        self.tombstones = tombstones
        self.lower = lower
        self.upper = upper
        self.version = version
    }

    /// The key of the entry it stands on.
    public var key: ArraySlice<UInt8> {
        precondition(standsOnEntry, "the iterator stands on nothing")
        if let shownKey { return shownKey }
        let key = (isForward ? merged.key : savedKey.view).copied()[...]
        shownKey = key
        return key
    }

    /// The value of the entry it stands on, sharing the block that holds it.
    public var value: ArraySlice<UInt8> {
        precondition(standsOnEntry, "the iterator stands on nothing")
        return isForward ? merged.value() : savedValue
    }

    /// The version that has written the entry it stands on. Only after a move forward.
    public var writtenAt: Version {
        precondition(standsOnEntry && isForward, "the iterator has not moved forward to an entry")
        return Version(merged.version)
    }

    /// Lends the bytes of the key and the value it stands on, which nothing copies.
    @inline(__always)
    public func withEntry<Result, Failure: Error>(
        _ body: (_ key: RawSpan, _ value: RawSpan) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        precondition(standsOnEntry, "the iterator stands on nothing")
        let key = unsafe (isForward ? merged.key : savedKey.view).buffer
        if isForward {
            let value = unsafe merged.lentValue.buffer
            return unsafe try body(key.bytes, value.bytes)
        }
        let value = savedValue
        return unsafe try body(key.bytes, value.span.bytes)
    }

    /// Negative when the key that it stands on comes before `other`, zero when it is that key. Where it stands on nothing, it is
    /// behind all keys.
    public func compare(to other: ArraySlice<UInt8>) -> Int {
        guard standsOnEntry else { return 1 }
        return other.withBorrowedBytes { (isForward ? merged.key : savedKey.view).compare($0) }
    }

    /// Lets moves from now on read the disk, as if it had been made with ``ReadMode/any``.
    ///
    /// For a walk that began where nobody may wait and goes on where waiting is allowed. It must stand where it stood after
    /// a move that did not throw.
    public func allowDisk() { merged.allowDisk() }

    // MARK: - Positioning

    /// Goes to the first key.
    public func seekToFirst() throws(StorageError) {
        try begin(forward: true)
        if let lower {
            try lower.withBorrowedBytes { key throws(StorageError) in try merged.seek(to: key, version) }
        } else {
            try merged.seekToFirst()
        }
        try findForward(skippingSaved: false)
    }

    /// Goes to the last key.
    public func seekToLast() throws(StorageError) {
        try begin(forward: false)
        if let upper {
            try upper.withBorrowedBytes { key throws(StorageError) in try merged.seek(before: key, .max) }
        } else {
            try merged.seekToLast()
        }
        try findBackward()
    }

    /// Goes to the first key that is `target` or after it.
    public func seek(to target: ArraySlice<UInt8>) throws(StorageError) {
        if let lower, target.lexicographicallyPrecedes(lower) { return try seekToFirst() }
        try begin(forward: true)
        try target.withBorrowedBytes { key throws(StorageError) in try merged.seek(to: key, version) }
        try findForward(skippingSaved: false)
    }

    /// Goes to the last key that is `target` or before it.
    public func seekForPrev(_ target: ArraySlice<UInt8>) throws(StorageError) {
        if let upper, !target.lexicographicallyPrecedes(upper) { return try seekToLast() }
        try begin(forward: false)
        // No version is 0, so this is behind all entries of the target.
        try target.withBorrowedBytes { key throws(StorageError) in try merged.seek(before: key, 0) }
        try findBackward()
    }

    /// Goes to the next key.
    public func next() throws(StorageError) {
        precondition(standsOnEntry, "the iterator stands on nothing")
        try checkOpen()
        if shownKey != nil { shownKey = nil }
        if isForward {
            saveKey()
            // Former values of its key may stand behind a large one, each in a block of its own: they are not read.
            let isLarge = merged.lentValue.count >= BlockBuilder.largeBytes
            if isLarge { try leap(to: 0) } else { try merged.next() }
        } else {
            isForward = true
            circles = CircleGuard()
            try merged.seek(to: savedKey.view, 0)
        }
        try findForward(skippingSaved: true)
    }

    /// Goes to the key before.
    public func previous() throws(StorageError) {
        precondition(standsOnEntry, "the iterator stands on nothing")
        try checkOpen()
        if shownKey != nil { shownKey = nil }
        if isForward {
            saveKey()
            isForward = false
            circles = CircleGuard()
            try merged.seek(before: savedKey.view, .max)
        }
        try findBackward()
    }

    /// Goes on with a move that has paused; see ``isPaused``. It may pause again.
    public func resume() throws(StorageError) {
        guard let pause else { preconditionFailure("the iterator has not paused") }
        self.pause = nil
        try checkOpen()
        switch pause {
        case .forward(let isSkipping): try findForward(skippingSaved: isSkipping)
        case .backward: try findBackward()
        }
    }

    // MARK: - Finding what the version sees

    private func begin(forward: Bool) throws(StorageError) {
        try checkOpen()
        isForward = forward
        standsOnEntry = false
        shownKey = nil
        pause = nil
        circles = CircleGuard()
        gaps.endRow()
    }

    private func checkOpen() throws(StorageError) {
        guard !engine.isClosed else {
            standsOnEntry = false
            throw StorageError(.closed, "the engine of this iterator was closed")
        }
    }

    private func saveKey() {
        savedKey.replace(keeping: 0, with: merged.key)
    }

    /// Passes over versions of `savedKey` by a search. `merged` stands on one of them.
    private func leap(to version: UInt64) throws(StorageError) {
        try admitSearch(for: savedKey.view)
        try merged.seek(to: savedKey.view, version)
    }

    private func admitSearch(for key: BorrowedBytes) throws(StorageError) {
        guard circles.admitsSearch(for: key, forward: isForward) else {
            throw StorageError(.corruption, "entries out of order", file: merged.file)
        }
    }

    /// Notes that the reader does not see `savedKey`, and leaps over the gap that it lies in, if one is known.
    ///
    /// - Parameter deletion: the version of the key's deletion; nil where a range deletion covers it.
    /// - Returns: whether `merged` has moved.
    @inline(__always)
    private func leapsOverGap(deletion: UInt64?) throws(StorageError) -> Bool {
        if let deletion {
            deletions &+= 1
            if deletions.isMultiple(of: Self.deletionsPerNote) {
                engine.notePassed(Self.deletionsPerNote, deletionsLike: savedKey.view, at: deletion, in: view.tables)
            }
        }
        guard let end = gaps.pass(savedKey.view, forward: isForward) else { return false }
        try end.withBorrowedBytes { end throws(StorageError) in
            try admitSearch(for: end)
            if isForward { try merged.seek(to: end, .max) } else { try merged.seek(before: end, .max) }
        }
        return true
    }

    private func isDeleted(_ key: BorrowedBytes, _ entryVersion: UInt64) -> Bool {
        !tombstones.isEmpty && tombstones.newest(over: key, at: version) > entryVersion
    }

    private func findForward(skippingSaved: Bool) throws(StorageError) {
        standsOnEntry = false
        var isSkipping = skippingSaved
        var steps = 0
        var left = passedAtOnce
        let (merged, savedKey) = (merged, savedKey)
        while merged.isValid {
            if let upper, upper.withBorrowedBytes({ merged.key.compare($0) >= 0 }) { break }
            guard left > 0 else { return pause = .forward(isSkipping: isSkipping) }
            left &-= 1
            if isSkipping, merged.key.isEqual(to: savedKey.view) {
                steps += 1
                if steps > Self.stepsMax {
                    steps = 0
                    try leap(to: 0)
                } else {
                    try merged.next()
                }
                continue
            }
            if merged.version > version {
                gaps.endRow()
                steps += 1
                if steps > Self.stepsMax {
                    steps = 0
                    saveKey()
                    isSkipping = false
                    try leap(to: version)
                } else {
                    try merged.next()
                }
                continue
            }
            if merged.kind == .put, !isDeleted(merged.key, merged.version) {
                standsOnEntry = true
                break
            }
            saveKey()
            isSkipping = true
            steps = 0
            if try !leapsOverGap(deletion: merged.kind == .put ? nil : merged.version) { try merged.next() }
        }
        gaps.endRow()
    }

    private func findBackward() throws(StorageError) {
        standsOnEntry = false
        var left = passedAtOnce
        while merged.isValid {
            if let lower, lower.withBorrowedBytes({ merged.key.compare($0) < 0 }) { break }
            guard left > 0 else { return pause = .backward }
            saveKey()
            // Backward the versions of a key ascend: the last one that is not too new is what the reader sees.
            var seen: (version: UInt64, kind: EntryKind)?
            var steps = 0
            var mayHaveNewer = false
            repeat {
                steps += 1
                let isLongHistory = steps > Self.stepsMax
                if isLongHistory { try leap(to: version) }
                let isOfKey = !isLongHistory || merged.isValid && merged.key.isEqual(to: savedKey.view)
                if isOfKey, merged.version <= version {
                    seen = (merged.version, merged.kind)
                    savedValue = merged.kind == .put ? merged.value() : []
                }
                if isLongHistory ? !isAtLast : merged.version > version { mayHaveNewer = true }
                if isLongHistory { try merged.seek(before: savedKey.view, .max) } else { try merged.previous() }
            } while merged.isValid && merged.key.isEqual(to: savedKey.view)
            left &-= steps
            if let seen, seen.kind == .put, !isDeleted(savedKey.view, seen.version) {
                standsOnEntry = true
                break
            }
            if let seen, !mayHaveNewer {
                _ = try leapsOverGap(deletion: seen.kind == .put ? nil : seen.version)
            } else {
                gaps.endRow()
            }
        }
        gaps.endRow()
    }
}
