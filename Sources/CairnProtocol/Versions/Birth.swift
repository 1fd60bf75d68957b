import CairnBSON
import CairnBase

/// When a document was inserted, as a reading of a ``VersionClock``. It stays with the document through updates, copies
/// and backups.
///
/// A collection in one group gets its births from that group's leader. One in several gets them from the router of each
/// write, since only that sees the order of a batch. Births need not be unique: equal ones are ordered by `_id`.
package struct Birth: Hashable, Sendable {
    package static let byteCount = 8
    /// Of documents whose order of insertion is not known. They come first.
    package static let unknown = Birth(0)
    /// Set in the stored form. No slot has it, so a key says by itself which of the two it has.
    @inlinable package static var mark: UInt8 { 0x80 }

    /// Below 2^63.
    package let rawValue: UInt64

    package init(_ rawValue: UInt64) { self.rawValue = rawValue & UInt64(Int64.max) }

    /// Reads the stored form at the start of `bytes`.
    package init(stored bytes: ArraySlice<UInt8>) {
        self.init(bytes.prefix(Self.byteCount).reduce(0) { $0 << 8 | UInt64($1) })
    }

    package func advanced(by count: Int) -> Birth { Birth(rawValue &+ UInt64(count)) }

    /// Appends the stored form: big-endian, with the ``mark``.
    @inline(__always)
    package func append(to bytes: inout [UInt8]) {
        // Safety: the bytes are copied and do not leave the closure.
        unsafe withUnsafeBytes(of: (rawValue | 1 << 63).bigEndian) { unsafe bytes.append(contentsOf: $0) }
    }
}

/// The births of the documents or statements of a message, one each: their stored forms, one after the other.
package struct BirthList: RandomAccessCollection, Sendable {
    /// Gives them to a client's `insert` or `update`, as restores and migrations do.
    package static let commandField = "cairnBirths"

    package let binary: Binary

    package init(_ births: some Sequence<Birth>) {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(births.underestimatedCount * Birth.byteCount)
        for birth in births { birth.append(to: &bytes) }
        binary = Binary(bytes)
    }

    /// - Returns: nil unless the value has `count` births.
    package init?(_ value: Value?, count: Int) {
        guard let binary = value?.asBinary, binary.data.count == count * Birth.byteCount else { return nil }
        self.binary = binary
    }

    package var startIndex: Int { 0 }
    package var endIndex: Int { binary.data.count / Birth.byteCount }
    package subscript(place: Int) -> Birth { Birth(stored: binary.data.dropFirst(place * Birth.byteCount)) }
}

extension VersionClock {
    /// The first of `count` births, which come after all that the clock has given out and before all that it will.
    package mutating func reserveBirths(_ count: Int, nowMilliseconds: UInt64) -> Birth {
        let first = next(nowMilliseconds: nowMilliseconds).rawValue
        advance(to: Version(first + UInt64(Swift.max(count, 1) - 1)))
        return Birth(first)
    }

    /// Takes in a birth that a router has given, so that what a client inserts next comes after it, through whichever
    /// router. One that is ahead of the wall clock is passed over: a router's clock must not move a group's versions.
    package mutating func observe(_ birth: Birth, nowMilliseconds: UInt64) {
        let version = Version(birth.rawValue)
        if Self.milliseconds(of: version) <= Swift.max(nowMilliseconds, Self.milliseconds(of: last)) {
            advance(to: version)
        }
    }
}
