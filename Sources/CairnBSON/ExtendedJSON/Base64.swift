import FoundationEssentials

/// RFC 4648, section 4.
package enum Base64 {
    package static func encode(_ bytes: ArraySlice<UInt8>) -> String { Data(bytes).base64EncodedString() }

    /// The bytes; padding may be missing. Nil for anything that is not base64.
    package static func decode(_ text: BSONString) -> [UInt8]? {
        // Foundation demands the padding, and takes any amount of it.
        let pad = UInt8(ascii: "=")
        let digits = text.utf8.prefix { $0 != pad }
        let padding = text.utf8.dropFirst(digits.count)
        guard digits.count % 4 != 1, padding.count <= 2, padding.allSatisfy({ $0 == pad }) else { return nil }
        return Data(base64Encoded: Data(digits + repeatElement(pad, count: -digits.count & 3))).map(Array.init)
    }
}
