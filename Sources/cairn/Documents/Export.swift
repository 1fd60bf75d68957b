import ArgumentParser
import CairnBSON
import CairnExchange
import CairnFiles
import Foundation

/// `cairn export`: a collection's documents into a file.
struct Export: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Write the documents of a collection as JSON, CSV, TSV or BSON.",
        usage: "cairn export <collection> [<filter>] [<options>] [<address>]",
        discussion: """
            It reads the collection as it is at one moment. The file gets its name when it is whole, and after an \
            interruption the same command goes on. In a table, text that a spreadsheet would run gets an apostrophe.

                cairn export travel.flights '{"month": 1}' --to january.csv.gz
            """)

    @OptionGroup var query: QueryOptions

    @Option(
        help: ArgumentHelp("The file. Its name says format and compression.", valueName: "file"), completion: .file())
    var to = "-"

    @Option(help: "The format, where the file's name does not say it. That of the standard output is jsonl.")
    var format: FileFormat?

    @Option(help: ArgumentHelp("The compression, where the file's name does not say it.", valueName: "name"))
    var compress: Compression?

    @Option(
        help: ArgumentHelp(
            "The columns of a table. Without this it has all fields of all documents.", valueName: "a,b.c"))
    var fields: String?

    @OptionGroup var json: JSONOption

    @Flag(help: "Begin anew, and do not go on with an interrupted export.")
    var restart = false

    func run() async throws {
        guard let format = format ?? (to == "-" ? .jsonl : FileFormat(path: to)) else {
            throw ValidationError("the name \(to.quoted) says no format; add --format jsonl, json, csv, tsv or bson")
        }
        guard format.isTable || fields == nil else { throw ValidationError("--fields is for tables; use --projection") }
        let compression = compress ?? Compression(path: to)
        if to == "-", isatty(STDOUT_FILENO) == 1, format == .bson || compression != nil {
            throw ValidationError("that is no text for a terminal; name a file with --to")
        }
        let began = ContinuousClock.now
        let count = try await NodeSession.open(try query.cluster) { session in
            let download = try await Download(query, through: session, restarts: restart)
            guard format.isTable, fields == nil else {
                let columns = FlatColumns(
                    fields?.split(separator: ",").map { $0.trimmingCharacters(in: .whitespaces) } ?? [])
                let encoder = DocumentEncoder(format: format, json: json.format, columns: columns)
                let output = try ExportOutput(path: to, encoder: encoder, compression: compression)
                return try await download.write(
                    to: output, variant: "\(format) \(json.format) \(compression?.rawValue ?? "") \(fields ?? "")"
                ) {
                    try output.finish()
                }
            }
            // The header needs all documents, and a second query could find other fields than the first.
            let spool = try ExportOutput.spool(beside: to)
            return try await download.write(to: spool, variant: "spool") {
                try tabulate(spool, as: format, compression)
            }
        }
        ProgressLines(total: nil).note("\(InspectionText.count(count, "document")) exported in \(began.elapsedText)")
    }

    private func tabulate(_ spool: ExportOutput, as format: FileFormat, _ compression: Compression?) throws {
        var columns = FlatColumns()
        try spool.readBack(showing: "finding columns") { for document in $0 { try columns.add(pathsOf: document) } }
        let output = try ExportOutput(
            path: to, encoder: DocumentEncoder(format: format, columns: columns), compression: compression)
        try output.begin(at: nil)
        try spool.readBack(showing: "writing the table", output.append)
        try output.finish()
        spool.discard()
    }
}
