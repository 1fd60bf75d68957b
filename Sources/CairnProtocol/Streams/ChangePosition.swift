import CairnBase

/// A place in the one order of all changes of a cluster. It names no node and no term, so it outlives both.
///
/// ```
/// version u64 ‖ 0 ‖ group u32 ‖ ordinal u32                                     by that version's log entry
/// version u64 ‖ 1 ‖ session 16 bytes ‖ number u64 ‖ group u32 ‖ ordinal u32     by a staged transaction
/// version u64 ‖ 2 ‖ group u32 ‖ collection u32 ‖ 24 bytes for the document      found in the tablet's history
/// version u64 ‖ 255                                                             after all changes of that version
/// ```
///
/// Numbers are big-endian, so bytes sort as positions do. A transaction's changes are adjacent, also over groups.
package struct ChangePosition: Hashable, Comparable, Sendable {
    package var version: Version
    private let rest: [UInt8]

    private static let endMark: [UInt8] = [255]
    /// So much of an `_id` orders the changes that are found in the history.
    package static let orderedIDBytes = 14

    private init(_ version: Version, _ rest: [UInt8]) { (self.version, self.rest) = (version, rest) }

    package init(after version: Version) { self.init(version, Self.endMark) }

    package init(_ version: Version, group: GroupID, ordinal: UInt32) {
        var rest: [UInt8] = [0]
        rest.reserveCapacity(9)
        rest.appendBigEndian(group.rawValue)
        rest.appendBigEndian(ordinal)
        self.init(version, rest)
    }

    /// Its version is known once the transaction has committed.
    package init(in transaction: SessionStamp, group: GroupID, ordinal: UInt32) {
        var rest: [UInt8] = [1]
        rest.appendBigEndian(transaction.sessionHigh)
        rest.appendBigEndian(transaction.sessionLow)
        rest.appendBigEndian(transaction.transactionNumber)
        rest.appendBigEndian(group.rawValue)
        rest.appendBigEndian(ordinal)
        self.init(.zero, rest)
    }

    /// - Parameter id: the document's encoded `_id`. Its beginning gives the order, and its digest tells it apart.
    package init(_ version: Version, group: GroupID, collection: CollectionID, id: ArraySlice<UInt8>) {
        var rest: [UInt8] = [2]
        rest.appendBigEndian(group.rawValue)
        rest.appendBigEndian(collection.rawValue)
        rest += id.prefix(Self.orderedIDBytes)
        rest += repeatElement(0, count: max(0, Self.orderedIDBytes - id.count))
        rest += Digest.of(id).prefix(10)
        self.init(version, rest)
    }

    /// - Returns: nil when there is no version and something after it.
    package init?(bytes: ArraySlice<UInt8>) {
        guard (9...64).contains(bytes.count) else { return nil }
        self.init(Version(bytes.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }), Array(bytes.dropFirst(8)))
    }

    package var bytes: [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(8 + rest.count)
        bytes.appendBigEndian(version.rawValue)
        return bytes + rest
    }

    /// The last version of which it has nothing before it.
    package var completed: Version { rest == Self.endMark ? version : Version(max(version.rawValue, 1) - 1) }

    /// A position from which a reader meets this one again, and few others.
    package var shortlyBefore: ChangePosition { rest.count > 1 ? Self(version, rest.dropLast()) : self }

    package static func < (left: Self, right: Self) -> Bool {
        left.version != right.version ? left.version < right.version : left.rest.lexicographicallyPrecedes(right.rest)
    }
}

extension [UInt8] {
    fileprivate mutating func appendBigEndian(_ number: some FixedWidthInteger) {
        for shift in stride(from: number.bitWidth - 8, through: 0, by: -8) {
            append(UInt8(truncatingIfNeeded: number >> shift))
        }
    }
}
