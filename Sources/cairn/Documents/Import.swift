import ArgumentParser
import CairnBSON
import CairnClient
import CairnExchange
import Foundation
import SystemPackage

/// `cairn import`: a file's records into a collection.
struct Import: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Insert the documents of a JSON, CSV, TSV or BSON file into a collection.",
        discussion: """
            The file may be compressed with gzip or zstd. The types of a table's columns are found from all its rows, \
            and shown. Records that cannot be imported go to a file with their reasons, and the exit code is 1 then. \
            After an interruption the same command goes on, and inserts nothing twice.

                cairn import flights.csv --to travel.flights
            """)

    @Argument(help: "The file, or - for the standard input.", completion: .file())
    var file: String

    @OptionGroup var cluster: ClusterOption

    @Option(
        help: ArgumentHelp("DATABASE.COLLECTION", valueName: "collection"), transform: CollectionName.init(argument:))
    var to: CollectionName

    @Option(help: "The format, where the file's name does not say it. That of the standard input is json.")
    var format: FileFormat?

    @Option(help: ArgumentHelp("The encoding of the text, such as windows-1252 or utf-16.", valueName: "name"))
    var encoding = "utf-8"

    @Option(
        help: ArgumentHelp(
            "Append rejected records to this file, and not to a new NAME.rejected.jsonl.", valueName: "file"),
        completion: .file())
    var rejects: String?

    @Flag(help: "Drop the collection and its indexes before the first document is inserted.")
    var drop = false

    @Flag(help: "Begin anew, and do not go on with an interrupted import.")
    var restart = false

    @Flag(help: "Print the documents as lines of JSON, and leave the cluster alone.")
    var dryRun = false

    @OptionGroup(title: "Tables") var table: TableOptions

    func run() async throws {
        guard let format = format ?? (file == "-" ? .json : FileFormat(path: file)) else {
            throw ValidationError("the name \(file.quoted) says no format; add --format json, csv, tsv or bson")
        }
        guard format.isTable || !table.isGiven else {
            throw ValidationError("the options for tables need --format csv or tsv")
        }
        let began = ContinuousClock.now
        let layout = dryRun ? nil : try await cluster.layout()
        do {
            var input = try ImportInput(path: file, format: format, encoding: encoding)
            let reader = try input.open(table: try table.options(for: format))
            guard let layout else { return try print(reader) }
            let identity: Document = [
                "import": Value(to.description), "cluster": Value(layout.nodes[0].clientAddress),
            ]
            try await load(reader, from: input, identity: identity, since: began)
        } catch let error as ExchangeError {
            throw NodeCommandFailure("\(file == "-" ? "standard input" : file): \(error)")
        }
    }

    private func load(
        _ reader: any RecordReader, from input: ImportInput, identity: Document, since began: ContinuousClock.Instant
    ) async throws {
        let client = try await CairnClient.connect(through: try .given(cluster.address), asDriver: true)
        let progress = ProgressLines(total: input.byteCount)
        let rejects = RejectFile(path: rejects, nameOfInput: file == "-" ? to.description : file, progress: progress)
        var importer = Importer(
            reader, input: input, into: client.database(to.database).collection(to.collection), rejects: rejects,
            progress: progress)
        do {
            try await importer.run(identity: identity, start: drop ? .dropping : restart ? .anew : .whereItWas)
            await client.close()
        } catch {
            await client.close()
            progress.note(
                "\(importer.summary)\(importer.canResume && !drop ? "; the same command goes on from there" : "")")
            throw error
        }
        progress.note("\(importer.summary) in \(began.elapsedText)")
        if drop, !importer.hasDropped { progress.note("\(to) was not dropped, because the input has no document") }
        if importer.rejectedCount > 0 { throw ExitCode.failure }
    }

    private func print(_ reader: any RecordReader) throws {
        var (reader, bytes, isSound) = (reader, [UInt8](), true)
        let encoder = DocumentEncoder(format: .jsonl)
        while let record = try reader.next() {
            switch record.content {
            case .document(let document): encoder.append(document, isFirst: false, to: &bytes)
            case .rejected(let reason):
                isSound = false
                FileHandle.standardError.write(Data("line \(record.line): \(reason)\n".utf8))
            }
            if bytes.count >= 64 << 10 { try FileDescriptor.standardOutput.writeOrLeave(exchange(&bytes, with: [])) }
        }
        try FileDescriptor.standardOutput.writeOrLeave(bytes)
        if !isSound { throw ExitCode.failure }
    }
}

/// What a user may say about a CSV or TSV file.
struct TableOptions: ParsableArguments {
    @Option(
        name: .customLong("type"),
        help: ArgumentHelp("A column's type: \(Self.typeNames). May be repeated.", valueName: "column=type"))
    var types: [String] = []

    @Option(help: ArgumentHelp("What separates the cells; 'tab' for a tab.", valueName: "character"))
    var delimiter: String?

    @Option(help: ArgumentHelp("The line that has the names. What is above it is passed over.", valueName: "number"))
    var headerLine: Int?

    @Option(help: ArgumentHelp("The names of the columns, for a file without a header.", valueName: "a,b,c"))
    var fields: String?

    @Option(help: ArgumentHelp("What stands before a number's fraction.", valueName: "mark"))
    var decimal: DecimalMark?

    @Option(help: ArgumentHelp("Whether 1/2/2024 has the day or the month first.", valueName: "order"))
    var dates: DateOrder?

    @Option(
        name: .customLong("null"),
        help: ArgumentHelp("A text that stands for a missing value. May be repeated.", valueName: "text"))
    var nulls: [String] = []

    private static let typeNames = CellType.allCases.map(\.rawValue).joined(separator: ", ")

    var isGiven: Bool {
        !types.isEmpty || !nulls.isEmpty || delimiter != nil || headerLine != nil || fields != nil || decimal != nil
            || dates != nil
    }

    func options(for format: FileFormat) throws -> CSVOptions {
        var options = CSVOptions()
        (options.headerLine, options.decimalMark, options.dateOrder, options.nulls) = (
            headerLine, decimal, dates, nulls
        )
        options.fields = fields?.split(separator: ",", omittingEmptySubsequences: false).map {
            $0.trimmingCharacters(in: .whitespaces)
        }
        if let given = delimiter ?? (format == .tsv ? "tab" : nil) {
            let bytes = Array((["tab", "\\t"].contains(given) ? "\t" : given).utf8)
            guard bytes.count == 1, !"\" \r\n".utf8.contains(bytes[0]) else {
                throw ValidationError(
                    "--delimiter takes one character of ASCII that is no quote and no space, or 'tab'")
            }
            options.delimiter = bytes[0]
        }
        for given in types {
            guard let sign = given.lastIndex(of: "="), let type = CellType(rawValue: String(given[sign...].dropFirst()))
            else {
                throw ValidationError("--type \(given.quoted) is not COLUMN=TYPE; the types are \(Self.typeNames)")
            }
            options.types[String(given[..<sign])] = type
        }
        return options
    }
}
