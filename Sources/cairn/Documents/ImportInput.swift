import CairnExchange
import Foundation
import SystemPackage

/// The file or pipe that an import reads.
struct ImportInput {
    /// Absolute; nil for a pipe.
    let path: String?
    /// As it is stored; nil for a pipe.
    private(set) var byteCount: UInt64?
    private var descriptor: FileDescriptor
    private var source: FileSource
    private let format: FileFormat
    private let encoding: String

    init(path given: String, format: FileFormat, encoding: String) throws {
        do { descriptor = given == "-" ? .standardInput : try .open(FilePath(given), .readOnly) } catch {
            throw ExchangeError("it cannot be opened: \(error)")
        }
        var status = stat()
        // Safety: `status` lives through the call, which fills it.
        let isFile =
            unsafe given != "-" && fstat(descriptor.rawValue, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
        path = isFile ? URL(filePath: given).resolvingSymlinksInPath().path : nil
        byteCount = isFile ? UInt64(status.st_size) : nil
        source = FileSource(descriptor)
        (self.format, self.encoding) = (format, encoding)
    }

    /// Bytes that the reader has taken.
    var offset: UInt64 { source.offset }

    /// Its records. A table is surveyed first, and its columns are shown.
    mutating func open(table options: CSVOptions) throws -> any RecordReader {
        if format == .bson { return BSONReader(try DecompressingSource(source)) }
        guard format.isTable else { return JSONReader(try text(of: source)) }
        if byteCount == nil { try spool() }
        let progress = ProgressLines(total: byteCount)
        defer { progress.clear() }
        let surveyed = try text(
            of: ObservedSource(source) { [source] in progress.show(source.offset, about: "finding types") })
        let schema = try CSVSchema(surveying: surveyed, options: options)
        progress.note(Self.description(of: schema))
        try rewind()
        return try CSVReader(try text(of: source), schema: schema)
    }

    private func text(of source: any ByteSource) throws -> TextSource {
        try TextSource(try DecompressingSource(source), encoding: encoding)
    }

    /// Copies a pipe into a file, because a table is read twice.
    private mutating func spool() throws {
        let (copy, progress) = (try FileDescriptor.temporary(), ProgressLines(total: nil))
        defer { progress.clear() }
        while let piece = try source.read() {
            do { try copy.writeAll(piece) } catch { throw FileDescriptor.temporaryFailure(error) }
            progress.show(source.offset, about: "reading")
        }
        (descriptor, byteCount) = (copy, source.offset)
        try rewind()
    }

    private mutating func rewind() throws {
        try descriptor.seek(offset: 0, from: .start)
        source = FileSource(descriptor)
    }

    private static func description(of schema: CSVSchema) -> String {
        var table = Table(["column", "type", ""])
        for column in schema.columns { table.add([column.name.printable, column.type.rawValue, column.note]) }
        guard let title = schema.layout.titleLine else { return table.text }
        return "the header is line \(schema.layout.headerLine); what is above it from line \(title) on is passed over\n"
            + table.text
    }
}

/// Calls back for each piece that passes.
private final class ObservedSource: ByteSource {
    private let source: any ByteSource
    private let observer: () -> Void

    init(_ source: any ByteSource, observer: @escaping () -> Void) { (self.source, self.observer) = (source, observer) }

    func read() throws(ExchangeError) -> [UInt8]? {
        observer()
        return try source.read()
    }
}

extension FileDescriptor {
    /// A file without a name, which goes with the process.
    static func temporary() throws -> FileDescriptor {
        let path = FilePath(NSTemporaryDirectory()).appending("cairn-\(UUID())")
        do {
            let file = try open(path, .readWrite, options: [.create, .exclusiveCreate], permissions: .ownerReadWrite)
            try FileManager.default.removeItem(atPath: path.string)
            return file
        } catch {
            throw temporaryFailure(error)
        }
    }

    static func temporaryFailure(_ error: any Error) -> NodeCommandFailure {
        NodeCommandFailure("no temporary file in \(NSTemporaryDirectory()): \(error); name another folder in TMPDIR")
    }
}
