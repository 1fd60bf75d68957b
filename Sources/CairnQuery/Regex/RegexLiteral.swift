/// The plain text that every match of a valid pattern begins with. In doubt it says less than it could.
struct RegexLiteral: Sendable {
    private(set) var text: [UInt8] = []
    /// Whether the text stands at the start of the string.
    private(set) var isAnchored = false
    /// Whether the pattern is nothing else.
    private(set) var isWhole = false

    init(beginning pattern: [UInt8], options: String) {
        // White space and comments may stand between a character and its quantifier.
        if options.contains("x"), pattern.contains(where: { $0 <= 0x20 || $0 >= 0x80 || $0.isOne(of: "#") }) { return }
        var rest = pattern[...]
        isAnchored = rest.take("\\A") || !options.contains("m") && rest.take("^")
        let ignoresCase = options.contains("i")
        var isQuoted = false
        while let byte = rest.first {
            if rest.take("\\E") {
                isQuoted = false
            } else if !isQuoted, rest.take("\\Q") {
                isQuoted = true
            } else if !isQuoted, byte.isOne(of: "\\"), let next = rest.dropFirst().first, next < 0x80,
                !next.isASCIILetterOrDigit
            {
                text.append(next)
                rest.removeFirst(2)
            } else if isQuoted || !byte.isOne(of: "\\^$.[|()?*+{"), !ignoresCase || byte < UInt8(ascii: "A") {
                text.append(rest.removeFirst())
            } else {
                break
            }
        }
        isWhole = rest.isEmpty
        if rest.first?.isOne(of: "?*{") == true || rest.starts(with: "(?#".utf8) {
            // The last character may be left out.
            while let last = text.popLast(), last & 0xC0 == 0x80 {}
        }
        if rest.contains(UInt8(ascii: "|")), isQuoted || !Self.alternativesAreInGroups(rest) { text = [] }
    }

    private static func alternativesAreInGroups(_ pattern: ArraySlice<UInt8>) -> Bool {
        var rest = pattern
        var depth = 0
        while !rest.isEmpty {
            // Behind these a parenthesis may be text.
            if ["[", "#", "\\Q", "\\c", "(*", "(?C"].contains(where: { rest.take($0) }) {
                return !rest.contains(UInt8(ascii: "|"))
            }
            switch Unicode.Scalar(rest.removeFirst()) {
            case "\\": _ = rest.popFirst()
            case "(": depth += 1
            case ")": depth -= 1
            case "|" where depth == 0: return false
            default: break
            }
        }
        return true
    }
}

extension ArraySlice<UInt8> {
    fileprivate mutating func take(_ text: String) -> Bool {
        guard starts(with: text.utf8) else { return false }
        removeFirst(text.utf8.count)
        return true
    }
}

extension UInt8 {
    fileprivate func isOne(of characters: String) -> Bool { characters.utf8.contains(self) }

    var isASCIIDigit: Bool { self >= UInt8(ascii: "0") && self <= UInt8(ascii: "9") }

    var isASCIILetterOrDigit: Bool { isASCIIDigit || (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(self | 0x20) }
}
