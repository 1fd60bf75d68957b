import CairnBSON

/// The `format` of `$convert`: how binary data is written as a string.
enum BinaryText: String {
    case base64, base64url, utf8, hex, uuid
    /// A UUID as such, all else in base 64.
    case auto

    init(named value: Value) throws(QueryError) {
        guard let name = value.stringValue else {
            throw QueryError(
                ErrorCode(4_341_114), "$convert requires that 'format' be a string, found: \(value.type.alias)")
        }
        guard let format = BinaryText(rawValue: name) else {
            throw QueryError(ErrorCode(4_341_125), "Invalid 'format' argument for $convert: \(name)")
        }
        self = format
    }

    /// - Returns: nil when the data cannot be written so.
    func text(of binary: Binary) -> String? {
        WorkMeter.charge(binary.data.count >> 3)
        switch self {
        case .base64: return Base64.encode(binary.data)
        case .base64url:
            let digits = Base64.encode(binary.data).utf8.prefix { $0 != UInt8(ascii: "=") }
            return String(decoding: digits.map(Self.inOtherAlphabet), as: UTF8.self)
        case .utf8: return String(validating: binary.data, as: UTF8.self)
        case .hex:
            let digits = Array("0123456789ABCDEF".utf8)
            var text: [UInt8] = []
            for byte in binary.data {
                text.append(digits[Int(byte >> 4)])
                text.append(digits[Int(byte & 15)])
            }
            return String(decoding: text, as: UTF8.self)
        case .uuid:
            guard binary.subtype == .uuid, binary.data.count == 16, let hex = Self.hex.text(of: binary) else {
                return nil
            }
            var text = Array(hex.lowercased())
            for place in [8, 13, 18, 23] { text.insert("-", at: place) }
            return String(text)
        case .auto: return Self.uuid.text(of: binary) ?? Self.base64.text(of: binary)
        }
    }

    /// - Throws: code 241 (ConversionFailure).
    func binary(of text: BSONString, subtype: Binary.Subtype) throws(QueryError) -> Binary {
        try WorkMeter.count(text.utf8.count >> 3)
        let fits = (self == .uuid) == (subtype == .uuid)
        guard fits, let bytes = bytes(of: text.utf8) else {
            throw QueryError(
                .conversionFailure,
                "Failed to parse BinData '\(text.string.prefix(100))' in $convert with no onError value: "
                    + (fits ? "it is not in the format '\(rawValue)'" : "the format 'uuid' and subtype 4 go together"))
        }
        return Binary(bytes, subtype: subtype)
    }

    private func bytes(of text: ArraySlice<UInt8>) -> [UInt8]? {
        switch self {
        case .base64: return text.count.isMultiple(of: 4) ? Base64.decode(BSONString(utf8: text)) : nil
        case .base64url:
            let padding = [UInt8](repeating: UInt8(ascii: "="), count: -text.count & 3)
            return Self.base64.bytes(of: (text.map(Self.inOtherAlphabet) + padding)[...])
        case .utf8: return Array(text)
        case .hex:
            let digits = text.compactMap(Self.value(ofHexDigit:))
            guard digits.count == text.count, digits.count.isMultiple(of: 2) else { return nil }
            return stride(from: 0, to: digits.count, by: 2).map { digits[$0] << 4 | digits[$0 + 1] }
        case .uuid:
            let parts = text.prefix(37).split(separator: UInt8(ascii: "-"), omittingEmptySubsequences: false)
            return parts.map(\.count) == [8, 4, 4, 4, 12] ? Self.hex.bytes(of: ArraySlice(parts.joined())) : nil
        case .auto: return nil
        }
    }

    private static func value(ofHexDigit digit: UInt8) -> UInt8? {
        switch Unicode.Scalar(digit) {
        case "0"..."9": digit - UInt8(ascii: "0")
        case "a"..."f": digit - UInt8(ascii: "a") + 10
        case "A"..."F": digit - UInt8(ascii: "A") + 10
        default: nil
        }
    }

    /// Between base 64 and its form for URLs, either way.
    private static func inOtherAlphabet(_ digit: UInt8) -> UInt8 {
        switch Unicode.Scalar(digit) {
        case "+": UInt8(ascii: "-")
        case "-": UInt8(ascii: "+")
        case "/": UInt8(ascii: "_")
        case "_": UInt8(ascii: "/")
        default: digit
        }
    }
}
