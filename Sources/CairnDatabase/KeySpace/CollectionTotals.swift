import CairnProtocol
import CairnStorage

/// How many documents a group has of a collection, and how many bytes these have, index entries aside.
///
/// The leader writes them with every batch that changes them, so they are right at every version, and a count of all
/// documents is a lookup:
///
/// ```
/// totals  collection u32 BE ‖ 0xFFFB u16   → era u64 LE ‖ documents u64 LE ‖ bytes u64 LE
/// mark    0xFFFFFFFF u32    ‖ 0xFFFB u16   → era u64 LE
/// ```
///
/// Totals count only if their *era* is that of the mark, which a leader repeats in the first batch of its term. Builds
/// of level 1 change documents and leave totals as they are, so a group that has not recorded a level may have wrong
/// ones. Its leader voids them by beginning a new era.
struct CollectionTotals: Equatable, Sendable {
    var documents: Int64 = 0
    var bytes: Int64 = 0

    private static let index = IndexID(0xFFFB)

    static func key(_ collection: CollectionID) -> [UInt8] { KeySpace.prefix(collection, index) }

    /// No collection has the largest number.
    static let markKey = key(CollectionID(.max))

    /// The era of the totals that are right in `view`; nil if none are.
    static func era(in view: ReadView) throws -> UInt64? {
        guard try view.get(SystemKey.level.bytes[...]) != nil else { return nil }
        return try view.get(markKey[...]).flatMap(SystemKey.number)
    }

    /// The totals of a collection in `view`; nil if there are none of that era.
    static func of(_ collection: CollectionID, in view: ReadView, era: UInt64?) throws -> Self? {
        guard let era, let value = try view.get(key(collection)[...]) else { return nil }
        return try Self(decoding: value, era: era)
    }

    static func text(of key: ArraySlice<UInt8>, _ number: UInt16) -> String? {
        IndexID(number) == index ? "totals" : nil
    }

    func encoded(era: UInt64) -> [UInt8] {
        var encoded: [UInt8] = []
        // With every batch: one piece of memory.
        encoded.reserveCapacity(24)
        for number in [era, UInt64(bitPattern: documents), UInt64(bitPattern: bytes)] {
            for shift in 0..<8 { encoded.append(UInt8(truncatingIfNeeded: number >> UInt64(8 * shift))) }
        }
        return encoded
    }

    /// - Returns: nil when they are of another era.
    /// - Throws: ``DatabaseError`` with code `corruption`.
    init?(decoding value: ArraySlice<UInt8>, era: UInt64) throws(DatabaseError) {
        var reader = ByteReader(value)
        guard let stored = try? reader.integer(UInt64.self), let documents = try? reader.integer(UInt64.self),
            let bytes = try? reader.integer(UInt64.self)
        else { throw DatabaseError(.corruption, "the totals of a collection do not decode") }
        guard stored == era else { return nil }
        self.documents = Int64(bitPattern: documents)
        self.bytes = Int64(bitPattern: bytes)
    }

    init(documents: Int64 = 0, bytes: Int64 = 0) {
        self.documents = documents
        self.bytes = bytes
    }

    static func + (left: Self, right: Self) -> Self {
        Self(documents: left.documents + right.documents, bytes: left.bytes + right.bytes)
    }

    static func - (left: Self, right: Self) -> Self {
        Self(documents: left.documents - right.documents, bytes: left.bytes - right.bytes)
    }
}
