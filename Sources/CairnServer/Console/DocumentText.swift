import CairnBSON

/// Documents as people read and edit them: Extended JSON on several lines.
///
/// A value is relaxed where that reads back as the very same value, and canonical otherwise. So an edit of one field
/// changes the type of no other.
enum DocumentText {
    /// A container whose text is no longer stays on one line.
    private static let lineLength = 72

    static func text(of value: Value, indent: String = "") -> String {
        let (open, close, items): (String, String, [String])
        let inner = indent + "  "
        switch value {
        case .document(let document):
            (open, close) = ("{", "}")
            items = document.map {
                "\(ExtendedJSON.string(from: Value.string($0.name))): \(text(of: $0.value, indent: inner))"
            }
        case .array(let array): (open, close, items) = ("[", "]", array.map { text(of: $0, indent: inner) })
        default:
            let relaxed = ExtendedJSON.string(from: value)
            let isExact = (try? ExtendedJSON.value(from: relaxed))?.isIdentical(to: value) == true
            return isExact ? relaxed : ExtendedJSON.string(from: value, format: .canonical)
        }
        guard items.reduce(0, { $0 + $1.utf8.count + 2 }) > lineLength || indent.isEmpty && items.count > 1 else {
            return open + items.joined(separator: ", ") + close
        }
        return "\(open)\n\(items.map { inner + $0 }.joined(separator: ",\n"))\n\(indent)\(close)"
    }
}
