import CairnBSON

/// A document with its names and without its values.
package enum RequestShape {
    private static let depthMax = 4
    private static let fieldsMax = 12
    private static let charactersMax = 300
    /// What drivers add to every command.
    private static let envelope: Set<String> = ["lsid", "txnNumber", "$clusterTime", "$db", "$readPreference"]

    package static func text(of document: Document) -> String {
        let text = shape(of: document, depth: 0)
        return text.count <= charactersMax ? text : text.prefix(charactersMax) + "…"
    }

    private static func shape(of document: Document, depth: Int) -> String {
        guard depth < depthMax else { return "{…}" }
        var parts: [String] = []
        for element in document {
            let name = String(decoding: element.name.utf8.prefix(charactersMax), as: UTF8.self)
            if depth == 0, envelope.contains(name) { continue }
            if parts.count == fieldsMax || parts.last?.utf8.count ?? 0 > charactersMax {
                parts.append("…")
                break
            }
            parts.append("\(name): \(shape(of: element.value, depth: depth + 1))")
        }
        return "{\(parts.joined(separator: ", "))}"
    }

    private static func shape(of value: Value, depth: Int) -> String {
        switch value {
        case .document(let document): shape(of: document, depth: depth)
        // Elements are mostly alike.
        case .array(let array): array.isEmpty ? "[]" : "[\(shape(of: array[0] ?? .null, depth: depth))]"
        default: "?"
        }
    }
}
