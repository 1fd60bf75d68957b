/// How documents are laid out in a file.
package enum FileFormat: String, CaseIterable, Sendable {
    /// Extended JSON. It is written as one array; lines and a sequence of documents are read under this name too.
    case json
    /// Extended JSON, a document in each line.
    case jsonl
    case csv
    case tsv
    /// Documents one after the other, as mongodump writes a collection.
    case bson

    /// The format that a file's name announces, before the extension of a compression if it has one.
    package init?(path: String) {
        var extensions = path.lowercased().split(separator: ".").dropFirst()
        if Compression(path: path) != nil { extensions = extensions.dropLast() }
        guard let last = extensions.last else { return nil }
        self.init(rawValue: ["ndjson": "jsonl", "tab": "tsv"][last] ?? String(last))
    }

    package var isTable: Bool { self == .csv || self == .tsv }
}
