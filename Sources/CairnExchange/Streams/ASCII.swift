/// The characters that give structure to JSON and CSV.
enum ASCII {
    static var tab: UInt8 { 0x09 }
    static var lineFeed: UInt8 { 0x0A }
    static var carriageReturn: UInt8 { 0x0D }
    static var space: UInt8 { 0x20 }
    static var quote: UInt8 { UInt8(ascii: "\"") }
    static var apostrophe: UInt8 { UInt8(ascii: "'") }
    static var comma: UInt8 { UInt8(ascii: ",") }
    static var point: UInt8 { UInt8(ascii: ".") }
    static var minus: UInt8 { UInt8(ascii: "-") }
    static var plus: UInt8 { UInt8(ascii: "+") }
    static var zero: UInt8 { UInt8(ascii: "0") }

    static func isDigit(_ byte: UInt8) -> Bool { byte &- zero < 10 }
    static func isLineEnd(_ byte: UInt8) -> Bool { byte == lineFeed || byte == carriageReturn }
    static func isWhitespace(_ byte: UInt8) -> Bool { byte == space || byte == tab || isLineEnd(byte) }
}

extension String {
    /// A cell's text, which ``TextSource`` has made UTF-8.
    init(_ utf8: Span<UInt8>) {
        // Safety: the bytes are copied within the call.
        self = unsafe utf8.withUnsafeBufferPointer { unsafe String(decoding: $0, as: UTF8.self) }
    }

    /// A user's text in a message: short, in quotes, and without characters that a terminal would act on.
    package var quoted: String { "'\(count > 40 ? prefix(39) + "…" : self)'".printable }

    /// The text with escapes in place of control characters.
    package var printable: String {
        unicodeScalars.map { $0.properties.generalCategory == .control ? $0.escaped(asASCII: true) : String($0) }
            .joined()
    }
}
