/// Keeps text from running as a formula when a spreadsheet opens an exported table.
///
/// Such text gets an apostrophe before it. So does text that already has apostrophes before such a beginning, so that
/// an import can take exactly one away.
enum FormulaGuard {
    static func needsEscape(_ text: some Sequence<UInt8>) -> Bool {
        guard let first = text.first(where: { $0 != ASCII.apostrophe && $0 != ASCII.space }) else { return false }
        return "=+-@\t\r\n".utf8.contains(first)
    }

    static func unescaped(_ text: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        text.first == ASCII.apostrophe && needsEscape(text) ? text.dropFirst() : text
    }

    static func unescaped(_ text: String) -> String {
        String(decoding: unescaped(ArraySlice(text.utf8)), as: UTF8.self)
    }
}
