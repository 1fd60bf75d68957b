import ArgumentParser
import CairnBSON
import CairnExchange
import Glibc
import SystemPackage

/// How `cairn find` and `cairn run` show documents: as a table on a terminal, and as lines of JSON elsewhere.
struct DocumentPrinter: ParsableArguments {
    @Flag(help: "Write lines of JSON on a terminal too.")
    var json = false

    @OptionGroup var dialect: JSONOption

    private static let cellWidthMax = 40

    var showsTables: Bool { !json && !dialect.canonical && isatty(STDOUT_FILENO) == 1 }

    /// Prints a batch. Each has a table of its own, since its documents may have other fields.
    func print(_ documents: [Document]) throws {
        guard showsTables else {
            let encoder = DocumentEncoder(format: .jsonl, json: dialect.format)
            var bytes: [UInt8] = []
            for document in documents { encoder.append(document, isFirst: false, to: &bytes) }
            return try FileDescriptor.standardOutput.writeOrLeave(bytes)
        }
        guard !documents.isEmpty else { return }
        var columns = FlatColumns()
        for document in documents { try columns.add(pathsOf: document) }
        let (names, rows) = (columns.paths.map { Self.cut($0.string) }, documents.map(columns.row))
        let cells = rows.map { $0.map { Self.cut(Self.text(of: $0)) } }
        var width = -2
        let shown = max(
            1,
            names.indices.prefix { column in
                width += 2 + max(names[column].count, cells.map { $0[column].count }.max() ?? 0)
                return width <= Self.terminalWidth
            }.count)
        let numbers = names.indices.filter { column in
            rows.allSatisfy { $0[column].map { $0.isNumber || $0.isNullish } ?? true }
        }
        var table = Table(Array(names.prefix(shown)), numbers: Set(numbers))
        for row in cells { table.add(Array(row.prefix(shown))) }
        Swift.print(table.text)
        guard shown < names.count else { return }
        let hidden = names[shown...].prefix(12).joined(separator: ", ") + (names.count > shown + 12 ? ", …" : "")
        Swift.print("not shown: \(hidden); --json shows all")
    }

    /// Prints a reply that is no batch; its table has a row for each field.
    func print(reply: Document) throws {
        guard showsTables else { return try print([reply]) }
        var columns = FlatColumns()
        let own = reply.removing("$clusterTime").removing("operationTime")
        try columns.add(pathsOf: own)
        var table = Table(["field", "value"])
        for (path, value) in zip(columns.paths, columns.row(of: own)) {
            table.add([path.string.printable, Self.text(of: value).printable])
        }
        Swift.print(table.text)
    }

    private static func text(of value: Value?) -> String {
        value.map { $0.isNullish ? "null" : $0.cellText.string } ?? ""
    }

    private static func cut(_ text: String) -> String {
        let shown = String(text.prefix(cellWidthMax + 1)).printable
        return shown.count > cellWidthMax ? shown.prefix(cellWidthMax - 1) + "…" : shown
    }

    private static let terminalWidth: Int = {
        var size = winsize()
        // Safety: `size` lives through the call, which fills it.
        return unsafe ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0 && size.ws_col > 0 ? Int(size.ws_col) : 80
    }()
}

extension FileDescriptor {
    /// Writes all bytes. When nobody reads the pipe any more, as behind `head`, the command's work is done.
    func writeOrLeave(_ bytes: [UInt8]) throws {
        do { try writeAll(bytes) } catch Errno.brokenPipe { throw ExitCode.success } catch {
            throw NodeCommandFailure("the output cannot be written: \(error)")
        }
    }
}
