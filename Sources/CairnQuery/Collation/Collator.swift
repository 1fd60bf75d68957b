import Synchronization
internal import _FoundationICU

/// ICU's collator for a locale and its options. The toolchain brings ICU, and a release has it linked in.
@safe
final class Collator: Sendable {
    /// Nil leaves an option to the locale.
    struct Options: Hashable, Sendable {
        var locale: String
        var strength = 3
        var caseLevel = false
        var caseFirst: String?
        var numericOrdering = false
        var alternate: String?
        var maxVariable = "punct"
        var normalization: Bool?
        var backwards: Bool?
    }

    static let version = U_ICU_VERSION

    /// As it was given.
    let locale: String
    /// With every option, and the locale that the rules come from: collators that agree in this make the same keys.
    let rules: Options
    // Safe: it is not changed after `init`, and ICU lets any number of threads make keys with it.
    private nonisolated(unsafe) let handle: OpaquePointer

    private static let known = Mutex<[Options: Collator]>([:])
    private static let knownMax = 512

    /// - Returns: nil for a locale that ICU has no rules of.
    static func shared(_ options: Options) -> Collator? {
        if let found = known.withLock({ $0[options] }) { return found }
        guard let made = Collator(options) else { return nil }
        known.withLock { known in
            if known.count >= knownMax { known = [:] }
            known[options] = made
        }
        return made
    }

    private init?(_ options: Options) {
        // MongoDB's name is from before Swedish told v and w apart by default.
        let name = options.locale == "sv@collation=standard" ? "sv@collation=traditional" : options.locale
        guard name.utf8.count < 64, name.utf8.allSatisfy({ $0.isASCIILetterOrDigit || "_@=".utf8.contains($0) }) else {
            return nil
        }
        var status = U_ZERO_ERROR
        guard let opened = unsafe swift_ucol_open(name, &status) else { return nil }
        func locale(_ type: ULocDataLocaleType) -> String {
            unsafe swift_ucol_getLocaleByType(opened, type, &status).map { unsafe String(cString: $0) } ?? ""
        }
        func set(_ attribute: UColAttribute, _ value: UColAttributeValue) {
            unsafe swift_ucol_setAttribute(opened, attribute, value, &status)
        }
        func value(of attribute: UColAttribute) -> UColAttributeValue {
            unsafe swift_ucol_getAttribute(opened, attribute, &status)
        }
        let strengths = [UCOL_PRIMARY, UCOL_SECONDARY, UCOL_TERTIARY, UCOL_QUATERNARY, UCOL_IDENTICAL]
        set(UCOL_STRENGTH, strengths[options.strength - 1])
        set(UCOL_CASE_LEVEL, options.caseLevel ? UCOL_ON : UCOL_OFF)
        set(UCOL_NUMERIC_COLLATION, options.numericOrdering ? UCOL_ON : UCOL_OFF)
        let cases = ["upper": UCOL_UPPER_FIRST, "lower": UCOL_LOWER_FIRST, "off": UCOL_OFF]
        let caseFirst = options.strength < 3 && !options.caseLevel ? "off" : options.caseFirst
        if let caseFirst, let value = cases[caseFirst] { set(UCOL_CASE_FIRST, value) }
        if let alternate = options.alternate {
            set(UCOL_ALTERNATE_HANDLING, alternate == "shifted" ? UCOL_SHIFTED : UCOL_NON_IGNORABLE)
        }
        if let normalizes = options.normalization { set(UCOL_NORMALIZATION_MODE, normalizes ? UCOL_ON : UCOL_OFF) }
        if let backwards = options.backwards { set(UCOL_FRENCH_COLLATION, backwards ? UCOL_ON : UCOL_OFF) }
        let variable = options.maxVariable == "space" ? UCOL_REORDER_CODE_SPACE : UCOL_REORDER_CODE_PUNCTUATION
        unsafe swift_ucol_setMaxVariable(opened, variable, &status)
        var rules = options
        rules.locale = locale(ULOC_ACTUAL_LOCALE)
        rules.backwards = value(of: UCOL_FRENCH_COLLATION) == UCOL_ON
        rules.normalization = value(of: UCOL_NORMALIZATION_MODE) == UCOL_ON
        rules.alternate = value(of: UCOL_ALTERNATE_HANDLING) == UCOL_SHIFTED ? "shifted" : "non-ignorable"
        rules.caseFirst = cases.first { $0.value == value(of: UCOL_CASE_FIRST) }?.key
        guard Self.answers(locale(ULOC_VALID_LOCALE), for: name), status.rawValue <= 0 else {
            unsafe swift_ucol_close(opened)
            return nil
        }
        self.locale = options.locale
        self.rules = rules
        unsafe handle = opened
    }

    deinit { unsafe swift_ucol_close(handle) }

    /// ICU opens any name and falls back to what it has. That is right for a region, as in `en_GB`, and for no more.
    private static func answers(_ found: String, for name: String) -> Bool {
        let language = name.prefix(while: \.isLetter)
        return !language.isEmpty && language != "root" && language == found.prefix(while: \.isLetter)
            && name.drop { $0 != "@" } == found.drop { $0 != "@" }
    }

    /// Bytes, none of them zero, whose order is that of the texts.
    func key(of text: ArraySlice<UInt8>) -> [UInt8] {
        WorkMeter.charge(text.count >> 2)
        let units =
            text.allSatisfy { $0 < 0x80 } ? text.map(UInt16.init) : Array(String(decoding: text, as: UTF8.self).utf16)
        var size = units.count * 2 + 16
        while true {
            var key = [UInt8](repeating: 0, count: size)
            size = Int(unsafe swift_ucol_getSortKey(handle, units, Int32(units.count), &key, Int32(clamping: size)))
            guard size > key.count else {
                // ICU counts a zero at the end.
                key.removeLast(key.count - max(0, size - 1))
                return key
            }
        }
    }
}
