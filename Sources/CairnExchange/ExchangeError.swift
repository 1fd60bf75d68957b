/// Why a file cannot be read or written any further. The message says what to do about it.
package struct ExchangeError: Error, Hashable, Sendable, CustomStringConvertible {
    /// Counted from 1, in the text as it is after decompression; nil where the trouble is not that of a line.
    package let line: Int?
    package let message: String

    package init(line: Int? = nil, _ message: String) {
        self.line = line
        self.message = message
    }

    package var description: String { line.map { "line \($0): \(message)" } ?? message }
}
