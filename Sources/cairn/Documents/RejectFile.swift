import CairnBSON
import CairnExchange
import Foundation
import SystemPackage

/// Keeps the records that an import has left out: a line of JSON for each, with its line, the reason and its text.
final class RejectFile {
    private static let shownMax = 3

    /// Nil until there is a record.
    private(set) var path: String?
    private let givenPath: String?
    private let stem: String
    private let progress: ProgressLines
    private var descriptor: FileDescriptor?
    private var shownCount = 0

    /// - Parameter path: nil for a new file in the working folder, named after the input.
    init(path: String?, nameOfInput: String, progress: ProgressLines) {
        (givenPath, self.progress) = (path, progress)
        stem = FilePath(nameOfInput).lastComponent?.string ?? "import"
    }

    func append(_ rejected: [(record: Record, reason: String)]) throws {
        guard !rejected.isEmpty else { return }
        var bytes: [UInt8] = []
        for (record, reason) in rejected {
            var entry: Document = ["line": Value(record.line), "reason": Value(reason)]
            if record.text.isEmpty, case .document(let document) = record.content {
                entry.append("text", Value(ExtendedJSON.string(from: document, format: .canonical)))
            } else {
                entry.append("text", .string(BSONString(utf8: record.text)))
            }
            DocumentEncoder(format: .jsonl).append(entry, isFirst: false, to: &bytes)
            if shownCount < Self.shownMax {
                progress.note("line \(record.line): \(String(reason.prefix(200)).printable)")
            }
            shownCount += 1
        }
        do {
            if descriptor == nil { descriptor = try open() }
            try descriptor?.writeAll(bytes)
        } catch {
            throw NodeCommandFailure(
                "rejected records cannot be kept in \(path ?? stem): \(error); name a file with --rejects")
        }
    }

    /// Without a given path no file is touched that is there: it may be all that is left of an earlier pipe.
    private func open() throws -> FileDescriptor {
        var number = 1
        while true {
            let name = givenPath ?? "\(stem).rejected\(number > 1 ? "-\(number)" : "").jsonl"
            path = name
            do {
                return try .open(
                    FilePath(name), .writeOnly, options: [.create, givenPath == nil ? .exclusiveCreate : .append],
                    permissions: .ownerReadWrite)
            } catch Errno.fileExists {
                number += 1
            }
        }
    }
}
