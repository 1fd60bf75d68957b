import CairnBSON
import Foundation

extension Value {
    /// Bytes of a value that a message shows; of a longer one the beginning.
    fileprivate static let shownBytesMax = 4 << 10

    /// The value as MongoDB writes it into the message of a duplicate key, which programs take apart.
    public var messageText: String {
        switch self {
        case .string(let text), .symbol(let text):
            let shown = String(decoding: text.utf8.prefix(Self.shownBytesMax), as: UTF8.self)
            return "\"\(shown)\(text.utf8.count > Self.shownBytesMax ? "..." : "")\""
        case .document(let document): return Self.list(document, "{", "}") { "\($0.name): \($0.value.messageText)" }
        case .array(let array): return Self.list(array.document, "[", "]") { $0.value.messageText }
        case .objectID(let id): return "ObjectId('\(id.hex)')"
        case .date(let milliseconds): return "new Date(\(milliseconds))"
        case .timestamp(let time): return "Timestamp(\(time.seconds), \(time.increment))"
        case .binary(let binary):
            if let text = BinaryText.uuid.text(of: binary) { return "UUID(\"\(text)\")" }
            let digits = BinaryText.hex.text(of: Binary(binary.data.prefix(Self.shownBytesMax))) ?? ""
            return
                "BinData(\(binary.subtype.rawValue), \(digits)\(binary.data.count > Self.shownBytesMax ? "..." : ""))"
        case .double(let number):
            let text = String(format: "%.16g", number)
            return text.contains(".") ? text : text + ".0"
        case .regex(let regex): return "/\(regex.pattern)/\(regex.options)"
        case .minKey: return "MinKey"
        case .maxKey: return "MaxKey"
        case .undefined: return "undefined"
        default: return Conversion.text(self) ?? "\(self)"
        }
    }

    private static func list(
        _ document: Document, _ open: String, _ close: String, _ show: (Document.Element) -> String
    ) -> String {
        var text = ""
        for element in document {
            guard text.utf8.count < shownBytesMax else { return "\(open) \(text), ... \(close)" }
            text += (text.isEmpty ? "" : ", ") + show(element)
        }
        return text.isEmpty ? open + close : "\(open) \(text) \(close)"
    }
}

/// For messages that quote what a client has sent or stored: its Extended JSON, and of a long one the beginning.
extension DefaultStringInterpolation {
    package mutating func appendInterpolation(brief document: Document) {
        let text = ExtendedJSON.beginning(of: document, bytesMax: Value.shownBytesMax)
        appendLiteral(text)
        // It is cut between characters.
        if text.utf8.count > Value.shownBytesMax - 4 { appendLiteral("...") }
    }

    package mutating func appendInterpolation(brief value: Value) {
        if let document = value.asDocument { return appendInterpolation(brief: document) }
        appendLiteral(MemorySize.of(value) > Value.shownBytesMax ? value.messageText : value.description)
    }
}
