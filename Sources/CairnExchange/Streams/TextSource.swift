import Glibc

/// Another source's text as valid UTF-8, without a byte order mark. The C library's `iconv` decodes it.
@safe
package final class TextSource: ByteSource {
    private static let byteOrderMark = Array("\u{FEFF}".utf8)

    private let source: any ByteSource
    private let encoding: String
    private let converter: iconv_t
    /// Bytes that are read and not converted: the beginning of a character, or one that is none.
    private var rest: [UInt8] = []
    private var isInvalid = false
    private var isAtStart = true
    private var line = 1

    /// - Parameter encoding: a name that `iconv --list` prints.
    package init(_ source: any ByteSource, encoding: String) throws(ExchangeError) {
        // Suffixes such as "//IGNORE" would have bytes dropped without a word.
        guard !encoding.contains("/"), let converter = unsafe iconv_open("UTF-8", encoding),
            Int(bitPattern: converter) != -1
        else { throw ExchangeError("--encoding \(encoding.quoted) is not among those of 'iconv --list'") }
        self.source = source
        self.encoding = encoding
        unsafe self.converter = converter
    }

    deinit { unsafe iconv_close(converter) }

    package func read() throws(ExchangeError) -> [UInt8]? {
        while !isInvalid, let piece = try source.read() {
            rest += piece
            var text = convert()
            guard !text.isEmpty else { continue }
            if exchange(&isAtStart, with: false), text.starts(with: Self.byteOrderMark) { text.removeFirst(3) }
            line += text.count { $0 == ASCII.lineFeed }
            if !text.isEmpty { return text }
        }
        guard isInvalid || !rest.isEmpty else { return nil }
        throw ExchangeError(
            line: line,
            "the text is not \(encoding); name its encoding, such as --encoding windows-1252 or --encoding utf-16")
    }

    /// Converts ``rest`` as far as it has whole characters.
    private func convert() -> [UInt8] {
        var inputLeft = rest.count
        // Safety: `iconv` stays within the two counts, and lowers them by what it has read and written. No encoding
        // makes more than four characters of three bytes out of one byte.
        var text = unsafe [UInt8](unsafeUninitializedCapacity: 12 * rest.count) { output, count in
            var outputLeft = output.count
            var to = unsafe UnsafeMutableRawPointer(output.baseAddress)?.assumingMemoryBound(to: CChar.self)
            let result = unsafe rest.withUnsafeMutableBytes { input in
                var from = unsafe input.baseAddress?.assumingMemoryBound(to: CChar.self)
                return unsafe iconv(converter, &from, &inputLeft, &to, &outputLeft)
            }
            isInvalid = result == -1 && errno != EINVAL
            count = output.count - outputLeft
        }
        rest.removeFirst(rest.count - inputLeft)
        // `iconv` passes numbers above U+10FFFF, which no string of BSON may have.
        do { _ = try UTF8Span(validating: text.span) } catch {
            text.removeLast(text.count - error.byteOffsets.lowerBound)
            isInvalid = true
        }
        return text
    }
}
