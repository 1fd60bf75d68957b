/// A number as people write it into a setting: `256MiB`, `100 ms`, `1.5s`.
package enum Quantity {
    private static let bytes: KeyValuePairs<String, Double> = [
        "B": 1, "kB": 1e3, "MB": 1e6, "GB": 1e9, "TB": 1e12, "KiB": 0x1p10, "MiB": 0x1p20, "GiB": 0x1p30, "TiB": 0x1p40,
    ]
    private static let milliseconds: KeyValuePairs<String, Double> = [
        "ms": 1, "s": 1e3, "m": 6e4, "min": 6e4, "h": 36e5, "d": 864e5,
    ]

    /// The units that the name of a key allows, and how many of the smallest make one of the key's own.
    private static func units(of key: String) -> (sizes: KeyValuePairs<String, Double>, own: Double) {
        if key.hasSuffix("-ms") { return (milliseconds, 1) }
        if key.hasSuffix("-seconds") { return (milliseconds, 1_000) }
        return (key.contains("-bytes") ? bytes : [:], 1)
    }

    /// - Returns: the number in the key's unit; nil when the text is no whole number of them.
    package static func parse(_ text: String, for key: String) -> Int? {
        if let number = Int(text) { return number }
        let digits = text.prefix { $0.isNumber || $0 == "." }
        let unit = text[digits.endIndex...].filter { !$0.isWhitespace }.lowercased()
        let (sizes, own) = units(of: key)
        guard let number = Double(digits), let size = sizes.first(where: { $0.key.lowercased() == unit }) else {
            return nil
        }
        return Int(exactly: (number * size.value).rounded() / own)
    }

    /// What can be written for a key, in words.
    static func form(for key: String) -> String {
        let names = units(of: key).sizes.map(\.key)
        return names.isEmpty
            ? "a whole number" : "a whole number, alone or with one of \(names.joined(separator: ", "))"
    }
}
