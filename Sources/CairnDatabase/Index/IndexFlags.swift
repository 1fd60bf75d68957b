import CairnProtocol

/// What a group knows of one of its indexes besides the descriptor. Flags are only ever added.
struct IndexFlags: OptionSet, Hashable, Sendable {
    let rawValue: UInt8
    /// Every document of the group is in it, so queries may use it.
    static let ready = IndexFlags(rawValue: 1)
    /// Some document has, or had, an array in an unknown field, or a value too long for entries to be in order.
    static let multikey = IndexFlags(rawValue: 2)
    /// A leader that lacks the index's rules has written past it.
    static let abandoned = IndexFlags(rawValue: 4)
    /// Some document has, or had, an array in a field: a bit for each of the first four, and one for all others.
    private static let arrays = IndexFlags(rawValue: 0xF8)

    /// - Parameter fields: a bit for each field, the first field's lowest.
    static func arrays(in fields: UInt32) -> IndexFlags {
        IndexFlags(rawValue: UInt8(fields & 0x0F) << 3 | (fields > 0x0F ? 0x80 : 0))
    }

    /// All that makes an index multikey.
    static let anyMultikey = arrays.union(.multikey)

    /// Whether a document may have several values in a field, or one that is out of order.
    func hasArrays(inField field: Int) -> Bool { !isDisjoint(with: Self.arrays(in: 1 << field).union(.multikey)) }

    /// Whether these flags say all that those of a document's entries do.
    func covers(_ made: IndexFlags) -> Bool { isSuperset(of: made) || contains(.multikey) }

    /// As they may be written: nodes of an older level take an index for multikey by one flag alone.
    func stored(at level: Level) -> IndexFlags {
        level >= .safeguards || isDisjoint(with: Self.arrays) ? self : subtracting(Self.arrays).union(.multikey)
    }
}
