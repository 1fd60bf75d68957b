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
/// Builds from before there were totals change documents and leave the totals as they are, and while a cluster is
/// brought up to date some nodes still run one. So whoever keeps totals says so in the first batch of its term (the
/// mark). A term without a mark makes all totals void: the next leader that keeps them begins a new *era*, and those of
/// another era are not looked at. See ``TotalsTrust``.
struct CollectionTotals: Equatable, Sendable {
    var documents: Int64 = 0
    var bytes: Int64 = 0

    private static let index = IndexID(0xFFFB)

    static func key(_ collection: CollectionID) -> [UInt8] { KeySpace.prefix(collection, index) }

    /// No collection has the largest number.
    static var markOwner: CollectionID { CollectionID(.max) }
    static let markKey = key(markOwner)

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

/// Whether the totals in a tablet are right, as far as its replica has seen.
///
/// It is stored with the term of the last applied entry, by every build that keeps totals. A tablet that says otherwise
/// has had entries applied by one that does not, which took no notice of terms without a mark.
struct TotalsTrust: Equatable {
    /// The era whose totals are right; nil when none are.
    private(set) var era: UInt64?
    /// The last term of which a batch was applied.
    private var writtenTerm: UInt64 = 0

    init() {}

    /// - Parameter value: of ``SystemKey/totalsTrust``; nil when there is none.
    init(decoding value: ArraySlice<UInt8>?, appliedTerm: UInt64) {
        guard let value else { return }
        var reader = ByteReader(value)
        guard let term = try? reader.integer(UInt64.self), term == appliedTerm,
            let writtenTerm = try? reader.integer(UInt64.self), let era = try? reader.integer(UInt64.self)
        else { return }
        self.writtenTerm = writtenTerm
        self.era = era == 0 ? nil : era
    }

    func encoded(appliedTerm: UInt64) -> [UInt8] {
        SystemKey.bytes(appliedTerm) + SystemKey.bytes(writtenTerm) + SystemKey.bytes(era ?? 0)
    }

    /// Takes in a batch that a leader wrote. Only the first of a term costs anything.
    mutating func note(_ batch: WriteBatch, of term: UInt64) throws {
        guard term != writtenTerm else { return }
        writtenTerm = term
        era = nil
        batch.forEach { operation in
            if case .put(let key, let value) = operation, key.elementsEqual(CollectionTotals.markKey) {
                era = SystemKey.number(value)
            }
        }
    }
}
