// Names of collections and paths of fields are bytes. To `String` a dot and the combining mark behind it are one
// character that is no dot, so its own `split` and `hasPrefix` would take them apart elsewhere than MongoDB does. Its
// `==` takes a composed and a decomposed "é" for one, so the keys of tables are a `BSONString` or a `FieldPath`.
extension String {
    /// Equality of names. `==` goes first because it tells short strings apart by two words.
    package func hasBytes(of other: String) -> Bool { self == other && utf8.elementsEqual(other.utf8) }

    /// What stands between the dots, also where that is nothing.
    package func splitAtDots(maxSplits: Int = .max) -> [Substring] {
        utf8.split(separator: UInt8(ascii: "."), maxSplits: maxSplits, omittingEmptySubsequences: false)
            .map { Substring($0) }
    }

    /// What stands before the first dot; all when there is none.
    package var beforeDot: Substring { Substring(utf8.prefix { $0 != UInt8(ascii: ".") }) }

    /// Whether it begins with `name` and a dot.
    package func isBelow(_ name: String) -> Bool {
        utf8.starts(with: name.utf8) && utf8.dropFirst(name.utf8.count).first == UInt8(ascii: ".")
    }
}
